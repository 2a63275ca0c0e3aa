package etcdapi

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// maxBatchBytes is the maximum size of the events in a response that spans several revisions. A grpc-go client
// clears a 1 MiB buffer for each message larger than 32 KiB.
const maxBatchBytes = 32<<10 - watchHeadBytes

// maxScanRevisions limits the revisions scanned for one response, since filters may exclude the entire history.
const maxScanRevisions = 4096

// watcher is one watch. It belongs to the goroutine of its stream.
type watcher struct {
	stream  *watchStream
	id      int64
	keys    *trivetpb.KeyRange
	request *pb.WatchCreateRequest
	noPut   bool
	noDel   bool
	// opened is the store's revision when the watch was created, and from is the requested start revision.
	opened, from uint64
	// sent is the revision of the last event that was sent, or 0.
	sent uint64
	// compacted is the start revision if the watch starts exactly at the compacted revision and has yet to send
	// that revision's events (see takeCompacted). Otherwise it is 0.
	compacted uint64
	// problem is set if the watch could not be opened.
	problem *trivetpb.Problem

	store *store.Watcher
	// held is a frame that was read from the store but not yet sent, or nil.
	held  *store.Frame
	ended bool // set by close
	// reportDue is set while a progress notification is pending.
	reportDue bool

	// wake adds the watch to its stream's ready queue. Any goroutine may call it.
	wake func()
}

func newWatcher(ws *watchStream, id int64, r *pb.WatchCreateRequest) *watcher {
	w := &watcher{stream: ws, id: id, keys: keyRange(r.Key, r.RangeEnd), request: r, from: uint64(r.StartRevision)}
	ws.srv.metrics.watches.Inc()
	w.wake = func() { ws.ready.push(w) }
	for _, f := range r.Filters {
		w.noPut = w.noPut || f == pb.WatchCreateRequest_NOPUT
		w.noDel = w.noDel || f == pb.WatchCreateRequest_NODELETE
	}
	data := ws.srv.node.Store()
	start := w.from
	follow, err := data.Watch(w.keys, start)
	if p := problemIn(err); p != nil && p.Code == trivetpb.Code_FUTURE_REVISION { // watch from the current revision; take skips the revisions before from
		if follow, err = data.Watch(w.keys, 0); err == nil && follow.Opened() >= start { // the store reached start in the meantime
			follow.Close()
			follow, err = data.Watch(w.keys, start)
		}
	}
	if p := problemIn(err); p != nil && p.Code == trivetpb.Code_COMPACTED && start == p.CompactRevision {
		// etcd allows a watch to start at the compacted revision.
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
	w.stream.srv.metrics.watches.Dec()
}

// idle reports whether all events have been sent. The watch must not have ended.
func (w *watcher) idle() bool {
	return w.problem == nil && w.compacted == 0 && w.held == nil && w.store.Idle()
}

// report sends a pending progress notification. All events read from the store must have been sent.
func (w *watcher) report() error {
	if !w.reportDue || w.ended {
		return nil
	}
	if w.reportDue = false; w.beginsAfter(w.store.Through()) {
		return nil
	}
	return w.stream.send(&pb.WatchResponse{Header: w.stream.srv.header(w.store.Through()), WatchId: w.id})
}

// needsLastReport reports whether the watch gets a progress notification before its stream ends. etcd sends none
// unrequested, and many programs crash on a response without events. Such a watch therefore gets one only if its
// client, which resumes after the last revision that it saw, would otherwise resume from a compacted revision.
func (w *watcher) needsLastReport(compactRevision uint64) bool {
	resumesAt := max(cmp.Or(w.from, w.opened), w.sent+1)
	return w.request.ProgressNotify || resumesAt < compactRevision
}

// beginsAfter reports whether there is a gap between revision and the start of the watch. Such a revision must
// not be reported as progress: the client would resume from it and receive events that it did not request.
func (w *watcher) beginsAfter(revision uint64) bool { return w.from > revision+1 }

// sendThrough sends the events up to a revision, and reports whether the watch has reached that revision or has
// ended.
func (w *watcher) sendThrough(revision uint64) (all bool, err error) {
	if w.ended {
		return true, nil
	}
	if p := w.stream.mayWatch(w.request.Key, w.request.RangeEnd); p != nil {
		return true, w.fail(p)
	}
	for more := true; more && err == nil && !w.ended; {
		more, err = w.sendNext(revision, nil)
	}
	return w.ended || w.store.Through() >= revision && !w.beginsAfter(revision), err
}

// hasSameEvents reports whether the next responses of two open watches contain the same events.
func (w *watcher) hasSameEvents(other *watcher) bool {
	return w.follows() && other.follows() && w.store.SamePosition(other.store) && w.held == other.held &&
		w.request.PrevKv == other.request.PrevKv && w.noPut == other.noPut && w.noDel == other.noDel
}

// follows reports whether the watch has reached its start revision and reads frames directly from the store.
func (w *watcher) follows() bool {
	return w.problem == nil && w.compacted == 0 && w.from <= w.store.Through()
}

// sendNext sends the next batch of events up to a revision to w and to the watches in alike, and reports whether
// more may be pending. An error ends the stream.
func (w *watcher) sendNext(revision uint64, alike []*watcher) (more bool, err error) {
	if w.problem != nil {
		return false, w.fail(w.problem)
	}
	scratch := partsPool.Get().(*parts)
	defer scratch.release()
	defer w.stream.call.dropResponse()
	var t taken
	if w.compacted != 0 {
		t, err = w.takeCompacted(scratch)
	} else {
		t, err = w.take(revision, scratch)
	}
	if err != nil {
		return false, err
	}
	events := *scratch
	if len(alike) > 0 && len(events) > 1 { // one buffer is cheaper to send repeatedly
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

// taken describes the events of one response.
type taken struct {
	last uint64 // revision of the last event
	more bool   // more events may be pending
	err  error  // cancels the watch after the events are sent
}

// deliver sends the events. It cancels the watch instead if the caller is no longer authorized to read them, or
// afterwards if t.err is set.
func (w *watcher) deliver(events parts, t taken) (err error) {
	if len(events) > 0 {
		if p := w.stream.mayWatch(w.request.Key, w.request.RangeEnd); p != nil {
			return w.fail(p)
		}
		err = w.send(events, t.last)
	}
	if err == nil && t.err != nil {
		return w.fail(w.stream.srv.gate.Problem(t.err, false))
	}
	return err
}

// fail cancels the watch and sends the reason. If p is NOT_FRESH, as while the member loads a snapshot, fail
// ends the stream instead, because clients resume a broken stream but not a canceled watch.
func (w *watcher) fail(p *trivetpb.Problem) error {
	w.close()
	if p.Code == trivetpb.Code_NOT_FRESH {
		return w.stream.endForSnapshotLoad(errorOf(w.stream.ctx, p))
	}
	end := &pb.WatchResponse{Header: w.stream.srv.headerNow(), WatchId: w.id, Canceled: true}
	if p.Code == trivetpb.Code_COMPACTED {
		end.CompactRevision = int64(p.CompactRevision)
	} else {
		end.CancelReason = errorOf(w.stream.ctx, p).Error()
		w.stream.quietUntil = time.Now().Add(quietAfterEnd)
	}
	return w.stream.send(end)
}

// take appends the encoded events for one response, up to a revision. An error ends the stream.
func (w *watcher) take(through uint64, events *parts) (t taken, _ error) {
	size := 0
	for range maxScanRevisions {
		frame := w.held
		w.held = nil
		if frame == nil {
			frame, t.err = w.store.Next()
		}
		if frame == nil || t.err != nil {
			return t, nil
		}
		if frame.Revision > through {
			w.held = frame
			return t, nil
		}
		if frame.Revision < w.from {
			continue
		}
		if need := frameSize(frame, w.request.PrevKv); need > freeResponseBytes && size > 0 {
			w.held = frame
			break
		} else if err := w.stream.call.reserve(w.stream.ctx, need); err != nil {
			return t, err
		}
		part := w.eventsOf(frame)
		if size > 0 && size+len(part) > maxBatchBytes {
			w.held = frame
			break
		}
		if len(part) > 0 {
			*events, t.last = append(*events, part), frame.Revision
			size += len(part)
		}
		if size >= maxBatchBytes {
			break
		}
	}
	t.more = true
	return t, nil
}

// takeCompacted replaces take for a watch that starts at the compacted revision. It appends the puts of that
// revision and then its deletes, or cancels the watch if it needs the deletes and they are unknown.
func (w *watcher) takeCompacted(events *parts) (taken, error) {
	for {
		t, err := w.tryTakeCompacted(events)
		size, retry := err.(needMemory)
		if !retry {
			w.compacted = 0
			return t, err
		}
		if err := w.stream.call.reserve(w.stream.ctx, int(size)); err != nil {
			return t, err
		}
	}
}

// tryTakeCompacted is one attempt of takeCompacted. It returns needMemory instead of waiting for memory,
// because its view pins the history.
func (w *watcher) tryTakeCompacted(events *parts) (taken, error) {
	t := taken{last: w.compacted, more: true}
	v, err := w.stream.srv.node.Store().View(t.last)
	if t.err = err; err != nil {
		return t, nil
	}
	defer v.Close()
	deleted, known := v.CompactDeletes()
	if !known && !w.noDel { // the deletes are unknown, so make the client restart after this revision
		return taken{err: &trivetpb.Problem{Code: trivetpb.Code_COMPACTED, CompactRevision: t.last + 1}}, nil
	}
	each := func(visit func(item *store.Item, deleted bool)) {
		for item := range v.Range(w.keys, store.RangeOptions{}) {
			if item.ModRevision == t.last && !w.noPut {
				put := item // copy here, so that only matching items escape to the heap
				visit(&put, false)
			}
		}
		for _, key := range deleted {
			if !w.noDel && bytes.Compare(key, w.keys.Start) >= 0 && (len(w.keys.End) == 0 || bytes.Compare(key, w.keys.End) < 0) {
				visit(&store.Item{Key: string(key), ModRevision: t.last}, true)
			}
		}
	}
	size := 0
	each(func(item *store.Item, _ bool) { size += itemOverhead + len(item.Key) + len(item.Value) })
	if size == 0 {
		return t, nil
	}
	if !w.stream.call.tryReserve(size) {
		return t, needMemory(size)
	}
	standing := make([]byte, 0, size)
	each(func(item *store.Item, deleted bool) {
		if deleted {
			standing = appendDelete(standing, item)
		} else {
			standing = appendPut(standing, item)
		}
	})
	*events = append(*events, standing)
	return t, nil
}

// eventsOf returns the encoded events of the frame that pass the watch's filters. The bytes must not be
// modified.
func (w *watcher) eventsOf(f *store.Frame) (b []byte) {
	if !w.noPut && !w.noDel {
		return encoded(f, w.request.PrevKv)
	}
	for i := range f.Events {
		if e := &f.Events[i]; e.Deleted() && !w.noDel || !e.Deleted() && !w.noPut {
			if b == nil { // allocate once: growing the slice would take several times the reserved memory
				b = make([]byte, 0, frameSize(f, w.request.PrevKv))
			}
			b = appendEvent(b, e, w.request.PrevKv)
		}
	}
	return b
}

// send sends events, in fragments if they are large and the client allows it. Fragments must be consecutive on
// the stream, or etcd's client loses events.
func (w *watcher) send(events parts, revision uint64) error {
	w.sent, w.stream.sent = revision, max(w.stream.sent, revision)
	limit := w.stream.srv.cfg.MaxRequestBytes
	if !w.request.Fragment || events.size() < limit {
		return w.sendPart(events, revision, false)
	}
	whole := events[0]
	if len(events) > 1 { // a cheap copy, since only small revisions share a response
		whole = bytes.Join(events, nil)
	}
	for {
		n := firstEvents(whole, limit)
		err := w.sendPart([][]byte{whole[:n]}, revision, n < len(whole))
		if whole = whole[n:]; len(whole) == 0 || err != nil {
			return err
		}
	}
}

// firstEvents returns the length of the longest prefix of whole events that fits the limit. It includes at least
// one event.
func firstEvents(events []byte, limit int) int {
	for n := 0; ; {
		_, _, size := protowire.ConsumeField(events[n:])
		if n > 0 && n+size > limit {
			return n
		}
		if n += size; n >= len(events) {
			return n
		}
	}
}

// sendPart sends one response.
func (w *watcher) sendPart(events [][]byte, revision uint64, fragment bool) error {
	head := w.stream.srv.watchHead(make([]byte, 0, watchHeadBytes), w.id, revision, fragment)
	return w.stream.out.SendMsg(append(encodedWatch{head}, events...))
}

// parts holds the pieces of an encoded response.
type parts [][]byte

func (p parts) size() (bytes int) {
	for _, part := range p {
		bytes += len(part)
	}
	return bytes
}

// partsPool shares slices among watches, so that an idle watch retains no memory.
var partsPool = sync.Pool{New: func() any { return new(parts) }}

// release clears p and returns it to the pool.
func (p *parts) release() {
	clear(*p)
	*p = (*p)[:0]
	partsPool.Put(p)
}
