package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
)

// Shared watches
//
// A client's watches of the same range form a group and share one stream, which is decoded once. A watch uses
// its own stream while it is alone in its group or still catching up (Initial, FromRevision). A group of two or
// more gets a feed: a goroutine that watches from the current revision and appends frames to a list. A watch
// that reaches the start of the list closes its own stream and reads from the list.
//
// No guarantee of a watch depends on the feed. As in a failover, the watch's position is the next revision to
// yield. The list has every change from feed.from on, so a watch at or past that revision misses nothing, and
// skips what it has already yielded. If the feed has ended or dropped that revision, the watch resumes on its
// own stream and rejoins later.
//
// A slow watch never blocks the others: a full list drops its oldest part, even if unread. The feed reads at
// most feedAhead bytes beyond the fastest watch. Memory is thus bounded by the list, plus the part that each
// watch is reading.

const (
	// maxFeedBytes is the number of bytes that a feed retains for slower watches. The newest part is kept even
	// if it is larger.
	maxFeedBytes = 1 << 20
	// feedAhead is the number of bytes that a feed may read beyond its fastest watch.
	feedAhead = 64 << 10
	// feedRetry is the delay before a permanently failed feed may be restarted.
	feedRetry = 10 * time.Second
)

// watchGroups holds a client's watch groups.
type watchGroups struct {
	// maxBytes and ahead are maxFeedBytes and feedAhead; tests change them.
	maxBytes, ahead int
	mu              sync.Mutex
	groups          map[watchKey]*watchGroup
}

// watchKey identifies a group of watches: their key range and WithPrev setting.
type watchKey struct {
	start, end string
	prev       bool
}

// watchGroup is a set of watches with the same watchKey. It is removed with its last watch.
type watchGroup struct {
	c   *Client
	key watchKey
	// keys is the range in the form that the group's first watch gave. The feed watches it.
	keys KeyRange
	// members is the number of watches. Like feed and feedEnded, it changes only under
	// watchGroups.mu.
	members atomic.Int32
	feed    atomic.Pointer[feed] // nil if there is none
	// feedEnded is when the last feed failed, by Client.now; 0 for never.
	feedEnded atomic.Int64
}

// enter adds the watch to its group, and starts the group's feed if it needs one.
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

// leave removes a watch from its group. The last watch stops the feed and waits for it to exit.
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

// feedCovers reports whether a watch that is using its own stream can switch to the group's feed without
// missing a change. If the group needs a feed and has none, feedCovers starts one and returns false.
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
	// started is closed once from is known, and done is closed when the feed has ended. timeline is the
	// timeline that from belongs to; it is set before started is closed.
	started, done chan struct{}
	timeline      *timeline
	// from is the first revision from which the list has every change, or 0 until it is known. It only grows.
	from atomic.Uint64
	// failed is the error of the feed's last failed attempt.
	failed atomic.Pointer[Error]

	// The feed's goroutine owns these fields. pending holds frames not yet added to the list. published is the
	// total size of all parts added so far.
	pending      []wireFrame
	pendingBytes int
	published    int64
	// consumed is the fastest watch's offset within published. room is signaled when it advances.
	consumed atomic.Int64
	room     chan struct{}

	mu sync.Mutex // guards the fields below
	// head is a sentinel that precedes the oldest retained part, and tail is the newest. held is the size of
	// the retained parts.
	head, tail *feedPart
	held       int
	// ready is closed when the next part is added. It is created on demand.
	ready chan struct{}
}

// feedPart is a run of frames that arrived together. Once it is in the list, only next changes.
type feedPart struct {
	frames []wireFrame
	bytes  int
	// last is the revision of the last frame, and end is the offset of the part's end within feed.published.
	last uint64
	end  int64
	// next is the following part, nil if there is none yet, or droppedPart if it was evicted. Cutting the link
	// keeps a stalled watch from retaining all later parts.
	next atomic.Pointer[feedPart]
}

var droppedPart = new(feedPart)

// run follows the stream until ctx ends or the stream fails permanently.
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
		in := wireFrame{kind: trivetpb.WatchFrame_PROGRESS, revision: frame.Revision, events: frame.Events}
		if frame.Kind == FrameChange {
			in.kind = trivetpb.WatchFrame_CHANGE
		}
		f.pending = append(f.pending, in)
		f.pendingBytes += in.bytes()
		return true
	})
	// Frames read before a failure are still valid.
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

// publish appends the pending frames to the list as one part, evicts the oldest parts beyond the size limit,
// and wakes the watches.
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

// attach returns the part after which the watch continues, or nil if the list does not cover its position. A
// watch that fell behind may rejoin only within half of maxBytes from the tail, so that it does not fall behind
// again immediately.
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
	f.noteConsumed(at) // the watch has yielded everything up to here, and may be the fastest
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

// followFeed yields frames from the group's feed for as long as possible. If ended is true, the watch is over
// and err is its result.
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
	w.dropHedge()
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

// startOnFeed starts a watch of future changes on the feed. The watch must start after every acknowledged
// write, but the feed may lag, so the start revision comes from a linearizable read. If that fails, the watch
// uses its own stream.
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

// ended reports whether ctx is done or the client is closed, and if so returns the watch's error.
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
		key = "\x00" // the smallest valid key
	}
	a.encodeGet(key)
	if e := c.readBatcher(freshness{}).do(ctx, a); e != nil {
		return nil, 0, e
	}
	tl, revision := a.timeline, a.result.Revision
	a.free()
	return tl, revision, nil
}
