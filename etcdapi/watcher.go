package etcdapi

import (
	"bytes"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/store"
	"trivet/trivetpb"
)

// togetherBytes is the most bytes of events in an answer with more than one revision. grpc-go clears a MiB for each message of more than
// 32 KiB (its package mem has no buffers of a size in between).
const togetherBytes = 32<<10 - watchHeadBytes

// turnRevisions is the most revisions that a watch looks at in one turn: its filters may leave out a whole history.
const turnRevisions = 4096

// watcher is one watch. It belongs to the goroutine of its stream.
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

	store *store.Watcher
	// held was taken from the store and is not sent yet; nil for none.
	held  *store.Frame
	ended bool // it gets no more, and holds nothing
	// reportDue says that it is to be told how far it is.
	reportDue bool

	// wake tells the stream that the store has news for this watch. Any goroutine may call it.
	wake func()
}

func newWatcher(ws *watchStream, id int64, r *pb.WatchCreateRequest) *watcher {
	w := &watcher{stream: ws, id: id, keys: keyRange(r.Key, r.RangeEnd), asked: r, from: uint64(r.StartRevision)}
	w.wake = func() { ws.ready.push(w) }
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

// close ends the watch, and releases what it holds. It may be called more than once.
func (w *watcher) close() {
	if w.ended {
		return
	}
	if w.store != nil {
		w.store.Close()
	}
	w.ended, w.store, w.held = true, nil, nil
	w.stream.srv.watching.release(1)
}

// idle reports whether everything was sent. The watch must not have ended.
func (w *watcher) idle() bool {
	return w.problem == nil && w.compacted == 0 && w.held == nil && w.store.Idle()
}

// report says how far the watch is, if that is due. All that was taken from the store must have been sent.
func (w *watcher) report() error {
	if !w.reportDue || w.ended {
		return nil
	}
	if w.reportDue = false; w.beginsAfter(w.store.Through()) {
		return nil
	}
	return w.stream.send(&pb.WatchResponse{Header: w.stream.srv.header(w.store.Through()), WatchId: w.id})
}

// beginsAfter reports whether revisions lie between this one and the watch's first. It must not be told that it is this far: its client
// would go on from here after a failure, and get events that it did not ask for.
func (w *watcher) beginsAfter(revision uint64) bool { return w.from > revision+1 }

// sendThrough sends what the watch has up to a revision and reports whether that is everything.
func (w *watcher) sendThrough(revision uint64) (all bool, err error) {
	if w.ended {
		return true, nil
	}
	if p := w.stream.mayWatch(w.asked.Key, w.asked.RangeEnd); p != nil {
		return true, w.fail(p)
	}
	for more := true; more && err == nil && !w.ended; {
		more, err = w.answer(revision, nil)
	}
	return w.ended || w.store.Through() >= revision && !w.beginsAfter(revision), err
}

// isLike reports that the other's next answer has the same events. Neither must have ended.
func (w *watcher) isLike(other *watcher) bool {
	return w.follows() && other.follows() && w.store.Abreast(other.store) && w.held == other.held &&
		w.asked.PrevKv == other.asked.PrevKv && w.noPut == other.noPut && w.noDel == other.noDel
}

// follows reports that the watch is past its beginning: it gets the frames as the store has them.
func (w *watcher) follows() bool {
	return w.problem == nil && w.compacted == 0 && w.from <= w.store.Through()
}

// answer sends the next answer with events up to a revision, if there is one, and reports whether more is due. It does the same for
// the watches that are like this one. Several revisions have at most so many bytes. An error is the stream's.
func (w *watcher) answer(revision uint64, alike []*watcher) (more bool, err error) {
	if w.problem != nil {
		return false, w.fail(w.problem)
	}
	room := rooms.Get().(*parts)
	defer room.giveBack()
	var t taken
	if w.compacted != 0 {
		t = w.takeStanding(room)
	} else {
		t = w.take(revision, room)
	}
	events := *room
	if len(alike) > 0 && len(events) > 1 { // they are faster to copy in one piece
		events = parts{bytes.Join(events, nil)}
	}
	for _, other := range alike {
		other.store.SkipTo(w.store)
		other.held = w.held
	}
	err = w.deliver(events, t)
	for i := 0; i < len(alike) && err == nil; i++ {
		err = alike[i].deliver(events, t)
	}
	return t.more, err
}

// taken describes the events of one answer.
type taken struct {
	last uint64 // their last revision
	more bool   // further ones may be there already
	err  error  // comes after them, and ends the watch
}

// deliver sends what was taken, if the caller may still see it. It may end the watch.
func (w *watcher) deliver(events parts, t taken) (err error) {
	if len(events) > 0 {
		if p := w.stream.mayWatch(w.asked.Key, w.asked.RangeEnd); p != nil {
			return w.fail(p)
		}
		err = w.send(events, t.last)
	}
	if err == nil && t.err != nil {
		return w.fail(w.stream.srv.gate.Problem(t.err, false))
	}
	return err
}

// fail ends the watch, and says why.
func (w *watcher) fail(p *trivetpb.Problem) error {
	w.close()
	end := &pb.WatchResponse{Header: w.stream.srv.headerNow(), WatchId: w.id, Canceled: true}
	if p.Code == trivetpb.Code_COMPACTED {
		end.CompactRevision = int64(p.CompactRevision)
	} else {
		end.CancelReason = errorOf(w.stream.ctx, p).Error()
		w.stream.quietUntil = time.Now().Add(quietAfterEnd)
	}
	return w.stream.send(end)
}

// take adds to events those for one answer, encoded, up to a revision.
func (w *watcher) take(through uint64, events *parts) (t taken) {
	size := 0
	for range turnRevisions {
		frame := w.held
		w.held = nil
		if frame == nil {
			frame, t.err = w.store.Next()
		}
		if frame == nil || t.err != nil {
			return t
		}
		if frame.Revision > through {
			w.held = frame
			return t
		}
		if frame.Revision < w.from {
			continue
		}
		part := w.eventsOf(frame)
		if size > 0 && size+len(part) > togetherBytes {
			w.held = frame
			break
		}
		if len(part) > 0 {
			*events, t.last = append(*events, part), frame.Revision
			size += len(part)
		}
		if size >= togetherBytes {
			break
		}
	}
	t.more = true
	return t
}

// takeStanding is take for a watch that begins at the compacted revision: the items of that revision that still stood.
func (w *watcher) takeStanding(events *parts) taken {
	t := taken{last: w.compacted, more: true}
	w.compacted = 0
	if w.noPut {
		return t
	}
	v, err := w.stream.srv.node.Store().View(t.last)
	if t.err = err; err != nil {
		return t
	}
	defer v.Close()
	var standing []byte
	for item := range v.Range(w.keys, store.RangeOptions{}) {
		if item.ModRevision == t.last {
			standing = appendPut(standing, &item)
		}
	}
	if len(standing) > 0 {
		*events = append(*events, standing)
	}
	return t
}

// eventsOf returns the events of the frame that the watch does not leave out, encoded, and how many they are. The bytes must not be changed.
func (w *watcher) eventsOf(f *store.Frame) (b []byte) {
	if !w.noPut && !w.noDel {
		return encoded(f, w.asked.PrevKv)
	}
	for i := range f.Events {
		if e := &f.Events[i]; e.Deleted() && !w.noDel || !e.Deleted() && !w.noPut {
			b = appendEvent(b, e, w.asked.PrevKv)
		}
	}
	return b
}

// send sends events, in several answers if they are large and the caller can put them together. Nothing may come between those: etcd's client
// would drop it, or the rest of them.
func (w *watcher) send(events parts, revision uint64) error {
	w.stream.sent = max(w.stream.sent, revision)
	most := w.stream.srv.cfg.MaxRequestBytes
	if !w.asked.Fragment || events.size() < most {
		return w.sendPart(events, revision, false)
	}
	whole := bytes.Join(events, nil)
	for {
		n := firstEvents(whole, most)
		err := w.sendPart([][]byte{whole[:n]}, revision, n < len(whole))
		if whole = whole[n:]; len(whole) == 0 || err != nil {
			return err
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

// sendPart sends one answer.
func (w *watcher) sendPart(events [][]byte, revision uint64, fragment bool) error {
	head := w.stream.srv.watchHead(make([]byte, 0, watchHeadBytes), w.id, revision, fragment)
	return w.stream.out.SendMsg(append(encodedWatch{head}, events...))
}

// parts are parts of an answer.
type parts [][]byte

func (p parts) size() (bytes int) {
	for _, part := range p {
		bytes += len(part)
	}
	return bytes
}

// rooms has room for parts, for all watches: a busy one has hundreds in each answer, and one that rests keeps nothing.
var rooms = sync.Pool{New: func() any { return new(parts) }}

// giveBack lets go of the bytes, and of the room.
func (p *parts) giveBack() {
	clear(*p)
	*p = (*p)[:0]
	rooms.Put(p)
}
