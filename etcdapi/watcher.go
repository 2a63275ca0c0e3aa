package etcdapi

import (
	"bytes"
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/store"
	"trivet/trivetpb"
)

const (
	// progressInterval is how often a watch that asks for it is told how far it is; up to a tenth more, so that not all are
	// told at once. etcd's default is ten minutes, and Kubernetes' installers set 5 s.
	progressInterval = 5 * time.Second
	// togetherBytes is about how many bytes of events go into one answer, if more than one revision is due. Most answers then
	// fit into one frame of HTTP/2. grpc-go copies a longer message, and clears a MiB for one of more than 32 KiB.
	togetherBytes = 15 << 10
)

// watcher is one watch.
type watcher struct {
	stream *watchStream
	id     int64
	keys   *trivetpb.KeyRange
	asked  *pb.WatchCreateRequest
	noPut  bool
	noDel  bool
	// opened is the revision that the store had when the watch began. from is the first revision that it gets.
	opened, from uint64
	// compacted is the compact revision if the watch begins there; 0 otherwise.
	compacted uint64
	// problem is set if there is nothing to follow.
	problem *trivetpb.Problem

	// mu is held while what the store has is sent, so that a look at the watch never sees it in between.
	mu    sync.Mutex
	store *store.Watcher
	// held was taken from the store and is not sent yet; nil for none.
	held   *store.Frame
	ended  bool // it gets no more
	cancel context.CancelFunc
	ctx    context.Context
	done   chan struct{}
}

func newWatcher(ws *watchStream, id int64, r *pb.WatchCreateRequest) *watcher {
	w := &watcher{stream: ws, id: id, keys: keyRange(r.Key, r.RangeEnd), asked: r, from: uint64(r.StartRevision), done: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancel(ws.ctx)
	for _, f := range r.Filters {
		w.noPut = w.noPut || f == pb.WatchCreateRequest_NOPUT
		w.noDel = w.noDel || f == pb.WatchCreateRequest_NODELETE
	}
	data := ws.srv.node.Store()
	start := w.from
	follow, err := data.Watch(w.keys, start)
	if p := problemIn(err); p != nil && p.Code == trivetpb.Code_FUTURE_REVISION { // it waits for that revision; take leaves out what is before it
		if follow, err = data.Watch(w.keys, 0); err == nil && follow.Opened() >= start { // which has come just now
			follow.Close()
			follow, err = data.Watch(w.keys, start)
		}
	}
	if p := problemIn(err); p != nil && p.Code == trivetpb.Code_COMPACTED && start == p.CompactRevision {
		// etcd lets a watch begin at the compacted revision itself, of which it has what still stands.
		w.compacted = start
		follow, err = data.Watch(w.keys, start+1)
	}
	if err != nil {
		w.problem, w.opened = ws.srv.gate.Problem(err, false), data.Revision()
		return w
	}
	w.store, w.opened = follow, follow.Opened()
	return w
}

// end makes run return.
func (w *watcher) end() { w.cancel() }

// close releases what the watch holds.
func (w *watcher) close() {
	w.cancel()
	if w.store != nil {
		w.store.Close()
	}
	w.stream.srv.watching.release()
	close(w.done)
}

// sendThrough sends what the watch has up to a revision and reports whether that is everything. mu and stream.sending must be held.
func (w *watcher) sendThrough(revision uint64) bool {
	switch {
	case w.ended || w.store == nil:
		return true
	case w.compacted != 0 || w.stream.mayWatch(w.asked.Key, w.asked.RangeEnd) != nil: // run will tell
		return false
	}
	room := rooms.Get().(*parts)
	defer room.giveBack()
	for {
		events, last, err := w.take(revision, room)
		if len(events) > 0 && !w.sendAll(events, last) || err != nil {
			return false
		}
		if len(events) == 0 {
			return w.store.Through() >= revision
		}
	}
}

// run sends what changes until the watch ends.
func (w *watcher) run() {
	defer w.close()
	var due <-chan time.Time
	if w.asked.ProgressNotify {
		pause := time.NewTicker(progressInterval + rand.N(progressInterval/10))
		defer pause.Stop()
		due = pause.C
	}
	var answered time.Time
	for {
		more, ready := w.sendChanges()
		if !more {
			return
		}
		select {
		case <-ready:
			if !w.stream.srv.pace.await(w.ctx, &answered) {
				return
			}
		case <-due:
			if !w.sendProgress() {
				return
			}
		case <-w.ctx.Done():
			return
		}
	}
}

// sendChanges sends all that is due. It returns a channel that says when there is more, or more=false if the watch is over.
func (w *watcher) sendChanges() (more bool, ready <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.problem != nil {
		return w.fail(w.problem)
	}
	if w.compacted != 0 {
		if p := w.sendStanding(); p != nil {
			return w.fail(p)
		}
	}
	room := rooms.Get().(*parts)
	defer room.giveBack()
	for w.ctx.Err() == nil {
		events, revision, err := w.take(math.MaxUint64, room)
		if len(events) > 0 {
			if p := w.stream.mayWatch(w.asked.Key, w.asked.RangeEnd); p != nil {
				return w.fail(p)
			}
			if !w.send(events, revision) {
				return false, nil
			}
		}
		if err != nil {
			return w.fail(w.stream.srv.gate.Problem(err, false))
		}
		if len(events) == 0 {
			return true, w.store.Ready()
		}
	}
	return false, nil
}

// fail says why the watch is over. It returns what sendChanges does then.
func (w *watcher) fail(p *trivetpb.Problem) (more bool, ready <-chan struct{}) {
	w.ended = true
	end := &pb.WatchResponse{Header: w.stream.srv.headerNow(), WatchId: w.id, Canceled: true}
	if p.Code == trivetpb.Code_COMPACTED {
		end.CompactRevision = int64(p.CompactRevision)
	} else {
		end.CancelReason = errorOf(w.ctx, p).Error()
	}
	_ = w.stream.send(end)
	return false, nil
}

// sendProgress says how far the watch is, if it is not behind.
func (w *watcher) sendProgress() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.held != nil || !w.store.Idle() || w.stream.send(&pb.WatchResponse{Header: w.stream.srv.header(w.store.Through()), WatchId: w.id}) == nil
}

// take returns what is due up to a revision, encoded in parts, and its last revision. Nothing is due if there are no parts and no error.
// The parts lie in room, and are valid until that is used again.
func (w *watcher) take(through uint64, room *parts) (events parts, revision uint64, err error) {
	events = room.empty()
	defer func() { *room = events }()
	for size := 0; size < togetherBytes; {
		frame := w.held
		w.held = nil
		if frame == nil {
			frame, err = w.store.Next()
		}
		if frame == nil || err != nil {
			return events, revision, err
		}
		if frame.Revision > through {
			w.held = frame
			return events, revision, nil
		}
		if frame.Revision < w.from {
			continue
		}
		var part []byte
		if w.noPut || w.noDel {
			part = w.filtered(frame)
		} else {
			part = encoded(frame, w.asked.PrevKv)
		}
		if len(part) > 0 {
			events, revision = append(events, part), frame.Revision
			size += len(part)
		}
	}
	return events, revision, nil
}

// filtered returns the events of the frame that the watch does not leave out.
func (w *watcher) filtered(f *store.Frame) (b []byte) {
	for i := range f.Events {
		if e := &f.Events[i]; e.Deleted() && !w.noDel || !e.Deleted() && !w.noPut {
			b = appendEvent(b, e, w.asked.PrevKv)
		}
	}
	return b
}

// send sends events, in several answers if they are large and the caller can put them together. Nothing may come between those: etcd's client
// would drop it, or the rest of them.
func (w *watcher) send(events [][]byte, revision uint64) bool {
	defer w.stream.queue.Flush()
	w.stream.sending.Lock()
	defer w.stream.sending.Unlock()
	return w.sendAll(events, revision)
}

// sendAll is send for a caller that holds stream.sending and flushes the queue after that.
func (w *watcher) sendAll(events [][]byte, revision uint64) bool {
	w.stream.sent = max(w.stream.sent, revision)
	size := 0
	for _, part := range events {
		size += len(part)
	}
	most := w.stream.srv.cfg.MaxRequestBytes
	if !w.asked.Fragment || size < most {
		return w.sendPart(events, revision, false)
	}
	whole := bytes.Join(events, nil)
	for {
		n := firstEvents(whole, most)
		if !w.sendPart([][]byte{whole[:n]}, revision, n < len(whole)) {
			return false
		}
		if whole = whole[n:]; len(whole) == 0 {
			return true
		}
	}
}

// firstEvents returns how many bytes the first events have that together have at most so many bytes; at least one event is
// taken.
func firstEvents(events []byte, most int) int {
	for n := 0; ; {
		_, _, size := protowire.ConsumeField(events[n:])
		if n > 0 && n+size > most {
			return n
		}
		if n += size; n >= len(events) {
			return n
		}
	}
}

// sendPart sends one answer. stream.sending must be held.
func (w *watcher) sendPart(events [][]byte, revision uint64, fragment bool) bool {
	s, room := w.stream, rooms.Get().(*parts)
	defer room.giveBack()
	*room = append(append(*room, s.srv.watchHead(make([]byte, 0, 64), w.id, revision, fragment)), events...)
	return s.queue.QueueEncoded(*room) == nil
}

// parts are parts of an answer.
type parts [][]byte

// rooms has room for parts, for all watches: a busy one has hundreds in each answer, and one that rests keeps nothing.
var rooms = sync.Pool{New: func() any { return new(parts) }}

// empty lets go of the bytes, and returns the room.
func (p *parts) empty() parts {
	clear(*p)
	*p = (*p)[:0]
	return *p
}

func (p *parts) giveBack() {
	p.empty()
	rooms.Put(p)
}

// sendStanding sends, for a watch that begins at the compacted revision, the items of that revision that still stood.
func (w *watcher) sendStanding() *trivetpb.Problem {
	at := w.compacted
	w.compacted = 0
	if w.noPut {
		return nil
	}
	v, err := w.stream.srv.node.Store().View(at)
	if err != nil {
		return w.stream.srv.gate.Problem(err, false)
	}
	var events []byte
	for item := range v.Range(w.keys, store.RangeOptions{}) {
		if item.ModRevision == at {
			events = appendPut(events, &item)
		}
	}
	v.Close()
	if p := w.stream.mayWatch(w.asked.Key, w.asked.RangeEnd); p != nil {
		return p
	}
	if len(events) > 0 {
		w.send([][]byte{events}, at) // if that fails, so does the next one
	}
	return nil
}
