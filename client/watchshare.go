package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Watches of one client that follow the same keys share one stream, which is decoded once. Each
// watch belongs to a group from beginning to end. It has a stream of its own if it is the only one
// in its group, or if it has not reached the present yet (Initial, FromRevision). As soon as a
// group has two watches, it gets a feed: a goroutine that follows a stream from now on and puts
// what arrives into a list. A watch that has reached the start of that list closes its own stream,
// and from then on is only a position in the list.
//
// No promise of a watch depends on the feed. A position in the list is the same as a watch between
// two streams: the next revision that it must yield. The list has all changes from a revision on
// (feed.from). So a watch at that revision or a later one misses nothing by continuing there, and
// skips what it has already yielded, as on every stream. If the feed cannot serve it, because the
// feed has ended, has failed for good or no longer holds the revision, the watch opens its own
// stream from its position, and comes back when it can.
//
// No watch waits for a slower one: when the list is full, its oldest part is dropped, whether or
// not all have read it. But the feed never reads further than feedAhead beyond the fastest watch.
// So a group holds the list, and each watch at most the part that it is reading.

const (
	// maxFeedBytes is how many bytes a list holds for slower watches. The newest part is kept even
	// if it is larger.
	maxFeedBytes = 1 << 20
	// feedAhead is how far beyond the fastest watch a feed reads.
	feedAhead = 64 << 10
	// feedRetry is how long after a feed has failed for good the next one may start.
	feedRetry = 10 * time.Second
)

// watchGroups is the groups of a client.
type watchGroups struct {
	// maxBytes and ahead are maxFeedBytes and feedAhead; tests change them.
	maxBytes, ahead int
	mu              sync.Mutex
	groups          map[watchKey]*watchGroup
}

// watchKey is what the watches of a group have in common.
type watchKey struct {
	start, end string
	prev       bool
}

// watchGroup is the watches of the same keys. It exists as long as it has any.
type watchGroup struct {
	c   *Client
	key watchKey
	// keys is the range as the first watch named it, for errors.
	keys KeyRange
	// members is the number of watches. Like feed and feedEnded, it changes only under
	// watchGroups.mu.
	members atomic.Int32
	feed    atomic.Pointer[feed] // nil if there is none
	// feedEnded is when the last feed failed, by Client.now; 0 for never.
	feedEnded atomic.Int64
}

// enter adds the watch to its group.
func (s *watchGroups) enter(w *watch) *watchGroup {
	key := watchKey{prev: w.prev}
	key.start, key.end = w.keys.bounds()
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[key]
	if g == nil {
		if s.groups == nil {
			s.groups = map[watchKey]*watchGroup{}
		}
		g = &watchGroup{c: w.c, key: key, keys: w.keys}
		s.groups[key] = g
	}
	g.members.Add(1)
	g.startFeed()
	return g
}

// leave removes a watch from its group. The last one ends the feed and waits until it has ended.
func (s *watchGroups) leave(g *watchGroup) {
	s.mu.Lock()
	var last *feed
	if g.members.Add(-1) == 0 {
		delete(s.groups, g.key)
		last = g.feed.Swap(nil)
	}
	s.mu.Unlock()
	if last != nil {
		last.cancel()
		<-last.done
	}
}

// startFeed starts a feed if the group needs one. The caller must hold watchGroups.mu.
func (g *watchGroup) startFeed() {
	if !g.needsFeed() {
		return
	}
	f := &feed{c: g.c, group: g, started: make(chan struct{}), done: make(chan struct{}), room: make(chan struct{}, 1)}
	f.head = &feedPart{}
	f.tail = f.head
	ctx, cancel := context.WithCancel(g.c.ctx)
	f.cancel = cancel
	if g.c.background(func() { f.run(ctx) }) == nil {
		g.feed.Store(f)
	} else {
		cancel()
	}
}

func (g *watchGroup) needsFeed() bool {
	if g.feed.Load() != nil || g.members.Load() < 2 {
		return false
	}
	ended := g.feedEnded.Load()
	return ended == 0 || g.c.now()-time.Duration(ended) > feedRetry
}

// feedCovers reports whether the watch, which has its own stream, can continue with the feed.
func (g *watchGroup) feedCovers(w *watch) bool {
	f := g.feed.Load()
	if f == nil {
		if g.needsFeed() {
			g.c.watchGroups.mu.Lock()
			g.startFeed()
			g.c.watchGroups.mu.Unlock()
		}
		return false
	}
	from := f.from.Load()
	if from == 0 || w.next < from || w.timeline != f.timeline {
		return false
	}
	return !w.fellBehind || f.attach(w) != nil
}

// feed is a stream that the watches of a group share.
type feed struct {
	c      *Client
	group  *watchGroup
	cancel context.CancelFunc
	// started is closed once from is known, done when the feed has ended. timeline is that of from;
	// it is set before started is closed.
	started, done chan struct{}
	timeline      *timeline
	// from: the list has, or will have, every change of this revision and all later ones; 0 before
	// it is known. It only grows.
	from atomic.Uint64
	// failed is the last failure of a node.
	failed atomic.Pointer[Error]

	// These belong to the feed's goroutine. pending has the frames that were read and are not in
	// the list yet. published is the number of bytes of all parts so far.
	pending      []wireFrame
	pendingBytes int
	published    int64
	// consumed is the position of the fastest watch, in the bytes of published. room gets a value
	// when consumed changes.
	consumed atomic.Int64
	room     chan struct{}

	mu sync.Mutex // guards the fields below
	// head is the part before the oldest one held, tail the newest one. held is how many bytes are
	// held.
	head, tail *feedPart
	held       int
	// ready is closed when the next part is added; nil if nobody waits.
	ready chan struct{}
}

// feedPart is frames that arrived together. Once it is in the list, only next changes.
type feedPart struct {
	frames []wireFrame
	bytes  int
	// last is the revision of its last frame, end the count of bytes up to its end.
	last uint64
	end  int64
	// next is the following part: nil if there is none yet, droppedPart if it is no longer held. So
	// a watch that stays at a part keeps only that part from being freed.
	next atomic.Pointer[feedPart]
}

var droppedPart = new(feedPart)

// run follows the stream until ctx ends, or until it fails for good.
func (f *feed) run(ctx context.Context) {
	defer close(f.done)
	defer f.cancel()
	g := f.group
	w := &watch{c: f.c, op: "watch " + g.keys.String(), keys: g.keys}
	w.prev, w.progress = g.key.prev, true
	w.beforeRead = func(ctx context.Context) {
		if f.from.Load() == 0 {
			f.timeline = w.timeline
			f.from.Store(w.next)
			close(f.started)
		}
		f.publish()
		f.awaitRoom(ctx)
	}
	w.onFailure = func(e *Error) { f.failed.Store(e) }
	_ = w.run(ctx, func(frame WatchFrame) bool {
		in := wireFrame{kind: wireProgress, revision: frame.Revision, events: frame.Events}
		if frame.Kind == FrameChange {
			in.kind = wireChange
		}
		f.pending = append(f.pending, in)
		f.pendingBytes += in.bytes()
		return true
	})
	// What was read before a failure is still true.
	f.publish()
	f.c.watchGroups.mu.Lock()
	defer f.c.watchGroups.mu.Unlock()
	if g.feed.CompareAndSwap(f, nil) {
		g.feedEnded.Store(int64(f.c.now()) + 1)
	}
}

// bytes returns about how much memory the frame takes.
func (f *wireFrame) bytes() int {
	n := 80
	for i := range f.events {
		e := &f.events[i]
		n += 112 + len(e.Item.Key) + len(e.Item.Value)
		if e.Prev != nil {
			n += 96 + len(e.Prev.Key) + len(e.Prev.Value)
		}
	}
	return n
}

// publish adds what was read to the list.
func (f *feed) publish() {
	if len(f.pending) == 0 {
		return
	}
	f.published += int64(f.pendingBytes)
	part := &feedPart{frames: f.pending, bytes: f.pendingBytes, last: f.pending[len(f.pending)-1].revision, end: f.published}
	f.pending, f.pendingBytes = nil, 0
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tail.next.Store(part)
	f.tail = part
	f.held += part.bytes
	for f.held > f.c.watchGroups.maxBytes {
		oldest := f.head.next.Load()
		if oldest == f.tail {
			break
		}
		f.held -= oldest.bytes
		f.head.next.Store(droppedPart)
		f.head = oldest
		f.from.Store(oldest.last + 1)
	}
	if f.ready != nil {
		close(f.ready)
		f.ready = nil
	}
}

// awaitRoom waits while the feed is too far ahead of all watches.
func (f *feed) awaitRoom(ctx context.Context) {
	for f.published-f.consumed.Load() > int64(f.c.watchGroups.ahead) {
		select {
		case <-f.room:
		case <-ctx.Done():
			return
		}
	}
}

// noteConsumed records that a watch has reached the part.
func (f *feed) noteConsumed(p *feedPart) {
	for {
		old := f.consumed.Load()
		if p.end <= old {
			return
		}
		if f.consumed.CompareAndSwap(old, p.end) {
			break
		}
	}
	select {
	case f.room <- struct{}{}:
	default:
	}
}

// attach returns the part after which the watch continues; nil if the list does not have what the
// watch must yield next. A watch that fell behind may come back only when half of the list is free,
// so that it does not fall behind again at once.
func (f *feed) attach(w *watch) *feedPart {
	f.mu.Lock()
	defer f.mu.Unlock()
	from := f.from.Load()
	if from == 0 || w.next < from || w.timeline != f.timeline {
		return nil
	}
	at := f.head
	for next := at.next.Load(); next != nil && next.last < w.next; next = at.next.Load() {
		at = next
	}
	if w.fellBehind && f.tail.end-at.end > int64(f.c.watchGroups.maxBytes/2) {
		return nil
	}
	f.noteConsumed(at) // it has yielded everything up to here, and may be the fastest
	return at
}

// wait waits until there is a part after p, or until the feed, the client or ctx has ended.
func (f *feed) wait(ctx context.Context, p *feedPart) {
	f.mu.Lock()
	if p.next.Load() != nil {
		f.mu.Unlock()
		return
	}
	if f.ready == nil {
		f.ready = make(chan struct{})
	}
	ready := f.ready
	f.mu.Unlock()
	select {
	case <-ready:
	case <-f.done:
	case <-ctx.Done():
	case <-f.c.ctx.Done():
	}
}

// followFeed yields frames from the group's feed for as long as possible. ended says that the watch
// itself has ended, with err.
func (w *watch) followFeed(ctx context.Context, past *attemptLog, visit func(WatchFrame) bool) (ended bool, err error) {
	if w.group == nil || (!w.synced && (w.next != 0 || w.initial)) {
		return false, nil
	}
	f := w.group.feed.Load()
	if f == nil {
		return false, nil
	}
	if !w.synced {
		if ended, err := w.startOnFeed(ctx, f, past, visit); ended || !w.synced {
			return ended, err
		}
	}
	at := f.attach(w)
	if at == nil {
		return false, nil
	}
	w.dropRival()
	w.fellBehind = false
	for {
		if ended, err := w.ended(ctx, f, past); ended {
			return true, err
		}
		part := at.next.Load()
		switch part {
		case nil:
			select {
			case <-f.done:
				if at.next.Load() == nil {
					return false, nil
				}
			default:
				f.wait(ctx, at)
			}
			continue
		case droppedPart:
			w.fellBehind = true
			w.c.cfg.Logger.Debug("trivet: moving a slow watch from a shared stream to its own", "next", w.next)
			return false, nil
		}
		f.noteConsumed(part)
		for i := range part.frames {
			frame, err := w.apply(&part.frames[i])
			if err == nil && frame.Kind != 0 && !visit(frame) {
				return true, nil
			}
		}
		at = part
	}
}

// startOnFeed starts a watch of future changes on the feed. These are the changes after everything
// that was acknowledged anywhere before. The feed may be late and does not know that revision, so
// startOnFeed asks the cluster. If there is no answer, the watch starts on a stream of its own.
func (w *watch) startOnFeed(ctx context.Context, f *feed, past *attemptLog, visit func(WatchFrame) bool) (ended bool, err error) {
	select {
	case <-f.started:
	case <-f.done:
	case <-ctx.Done():
	case <-w.c.ctx.Done():
	}
	if ended, err := w.ended(ctx, f, past); ended {
		return true, err
	}
	if f.from.Load() == 0 {
		return false, nil
	}
	tl, revision, e := w.c.currentRevision(ctx, w.keys)
	if ended, err := w.ended(ctx, f, past); ended {
		return true, err
	}
	if e != nil || tl != f.timeline {
		return false, nil
	}
	w.timeline, w.next, w.synced = tl, revision+1, true
	return !visit(WatchFrame{Kind: FrameSynced, Revision: revision}), nil
}

// ended reports whether the context or the client has ended.
func (w *watch) ended(ctx context.Context, f *feed, past *attemptLog) (bool, error) {
	cause := context.Cause(ctx)
	if cause == nil {
		if w.c.ctx.Err() == nil {
			return false, nil
		}
		cause = ErrClosed
	}
	r := w.request()
	if e := f.failed.Load(); e != nil && past.last == nil && f.from.Load() == 0 {
		past.add(r, e)
	}
	return true, r.contextError(cause, past)
}

// currentRevision returns the revision that a linearizable read of the range sees.
func (c *Client) currentRevision(ctx context.Context, keys KeyRange) (*timeline, uint64, *Error) {
	a := c.newCall(getCall, false)
	key := keys.start
	if key == "" {
		key = "\x00" // the first key there can be
	}
	a.encodeGet(key)
	if e := c.readBatcher(freshness{}).do(ctx, a); e != nil {
		return nil, 0, e
	}
	tl, revision := a.timeline, a.result.Revision
	a.free()
	return tl, revision, nil
}
