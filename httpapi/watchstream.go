package httpapi

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/listen"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// watchStream writes the frames of one watch. It runs in net/http's goroutine for the request. An idle watch
// holds no buffer and, if its connection allows direct writes, a shared goroutine writes its progress frames
// (watchprogress.go).
//
// A caller that does not accept data within WriteTimeout is disconnected. A slow caller delays nobody else,
// because its watcher only remembers a position in the history.
type watchStream struct {
	c    *call
	w    *store.Watcher
	form encode.WatchForm
	buf  *encode.Buffer // nil if nothing is collected
	// progress sends the watch's progress frames. ctx ends when the caller disconnects or, for a text watch,
	// when the member is isolated.
	progress *progress
	ctx      context.Context
	// memory is the reservation for buf. split is set while only a part of the current frame has been written.
	memory responseMemory
	split  bool
	// synced is set once the synced frame is written, after all events committed before the watch was opened.
	// syncAt is an upper bound on their revision, or 0 until confirmed delivers it.
	synced    bool
	syncAt    uint64
	once      bool // the watch ends after the synced frame
	confirmed <-chan uint64
	flusher   interface{ FlushError() error }
	conn      *listen.Conn       // nil over HTTP/2 and for in-process requests
	bytesOut  prometheus.Counter // counts the bytes that were written
	// wrote is the time of the last write; deadline is the current write deadline, zero if unknown.
	wrote, deadline time.Time
	err             error // the first write error, or errNotAllowed
	// keys is the watched range. tokens is the token set under which the watch was last authorized.
	keys   *trivetpb.KeyRange
	tokens *store.APITokens

	// mu guards the fields below. While asleep is set, it also guards w, deadline and the sending
	// half of the connection, so that progressDue can use them. Otherwise they belong to the
	// handler.
	mu     sync.Mutex
	asleep bool
	// due is set if a progress frame must be written. unsent is the rest of a frame that the connection
	// accepted only in part. wakeup, with capacity 1, wakes the handler to deal with them.
	due    bool
	unsent []byte
	wakeup chan struct{}
	// direct writes to the connection without net/http; it is nil if that is not possible.
	// unbounded is set if the connection has no write deadline.
	direct    syscall.RawConn
	unbounded bool
}

func newWatchStream(c *call, w *store.Watcher, keys *trivetpb.KeyRange, form encode.WatchForm) *watchStream {
	ws := &watchStream{
		keys: keys,
		c:    c, w: w, form: form, wakeup: make(chan struct{}, 1), conn: c.ownConn(), syncAt: w.Opened(),
		bytesOut: c.srv.metrics.http.routes[c.resource].out,
	}
	ws.progress, ws.ctx = c.srv.progress, c.r.Context()
	if form.IsProto() {
		ws.progress = c.srv.protoProgress
	}
	ws.flusher, _ = c.w.(interface{ FlushError() error })
	if ws.conn != nil {
		ws.direct = ws.conn.Direct()
	}
	return ws
}

// confirm asks the cluster, in another goroutine and for as long as necessary, which revisions were committed
// when the watch was opened. Until then this member may be behind, and must not send the synced frame. The
// returned function stops the goroutine and waits for its end.
func (ws *watchStream) confirm() (stop func()) {
	ctx, cancel := context.WithCancel(ws.c.r.Context())
	confirmed, done := make(chan uint64, 1), make(chan struct{})
	ws.syncAt, ws.confirmed = 0, confirmed
	node := ws.c.srv.node
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, request.DefaultTimeout)
			_, err := node.AwaitRead(attempt, raftnode.ReadOptions{})
			cancel()
			if err == nil {
				confirmed <- node.Store().Revision()
				return
			}
			select {
			case <-ctx.Done():
			case <-time.After(confirmAgain):
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// confirmAgain is how long confirm waits before it retries a failed attempt.
const confirmAgain = 100 * time.Millisecond

// run writes frames until the watch ends. If the watch ends with a problem, the last frame reports it.
//
// A text watch ends if the member is isolated, because clients such as EventSource reconnect only when the
// stream ends. A protobuf watch stays open: its progress frames report the missing leader, and the client
// decides whether to reconnect.
func (ws *watchStream) run(items *store.View, keys *trivetpb.KeyRange) {
	defer ws.memory.release(ws.c) // send normally releases it; this covers a panic
	if !ws.form.IsProto() {
		var stop context.CancelFunc
		ws.ctx, stop = ws.c.srv.gate.UntilIsolated(ws.ctx, request.DefaultTimeout)
		defer stop()
	}
	p := ws.writeItems(items, keys)
	if p == nil && ws.err == nil {
		leave := ws.progress.join(ws)
		p = ws.writeChanges()
		leave()
	}
	if p != nil {
		ws.begin()
		ws.buf.B = ws.form.AppendError(ws.buf.B, p)
	}
	ws.send()
}

// writeItems writes the initial items, in frames of about encode.SpillBytes.
func (ws *watchStream) writeItems(items *store.View, keys *trivetpb.KeyRange) *trivetpb.Problem {
	if items == nil {
		return nil
	}
	defer items.Close()
	end := time.Now().Add(ws.c.srv.cfg.StreamTimeout)
	ws.begin()
	// open is set while a frame is being written, which began at index at.
	open, at := false, 0
	endFrame := func() {
		if open {
			open, ws.buf.B = false, ws.form.EndItems(ws.buf.B, at)
		}
	}
	for it := range items.Range(keys, store.RangeOptions{}) {
		if ws.form.IsProto() && len(it.Value) > encode.PieceBytes {
			endFrame()
			ws.buf.B = encode.AppendProtoItemFrame(ws.buf.B, items.Revision(), &it, ws)
		} else {
			first := !open
			if first {
				open, at = true, len(ws.buf.B)
				ws.buf.B = ws.form.BeginItems(ws.buf.B, items.Revision())
			}
			ws.buf.B = ws.form.AppendItem(ws.buf.B, it, first, ws)
		}
		if !ws.mustSend() {
			continue
		}
		endFrame()
		if ws.send(); ws.err != nil {
			return nil
		}
		if p := ws.c.srv.streamEnds(end); p != nil {
			return p
		}
		ws.begin()
		ws.c.startMeter()
	}
	endFrame()
	return nil
}

// writeChanges writes the changes, and progress frames between them.
func (ws *watchStream) writeChanges() *trivetpb.Problem {
	for {
		drained, p := ws.gather()
		if p != nil {
			return p
		}
		if ws.takeDue() {
			ws.begin()
			ws.buf.B = ws.form.AppendProgress(ws.buf.B, ws.w.Through(), ws.progress.leaderless.Load())
		}
		if ws.send(); ws.err != nil || ws.ends() {
			return nil
		}
		ended, p := ws.wait(drained)
		if ended && p != nil && drained {
			if p := ws.gatherHeldBack(); p != nil {
				return p
			}
		}
		if ended || ws.err != nil {
			return p
		}
	}
}

// gatherHeldBack collects the events that pause has delayed, up to the current revision, before the
// watch ends.
func (ws *watchStream) gatherHeldBack() *trivetpb.Problem {
	last := ws.c.srv.node.Store().Revision()
	for {
		drained, p := ws.gather()
		if p != nil || drained || ws.err != nil || ws.w.Through() >= last {
			return p
		}
		ws.send()
	}
}

// wait blocks until there may be something to write, or the watch must end. In the second case ended is set,
// and p is the reason, or nil if the caller has disconnected.
func (ws *watchStream) wait(drained bool) (ended bool, p *trivetpb.Problem) {
	ready := (<-chan struct{})(always)
	if drained {
		ready = ws.w.Ready()
	}
	var rested <-chan time.Time
	ws.sleep()
	defer ws.wake()
	for {
		select {
		case <-ws.c.srv.stopping:
			return true, &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
		case <-ws.c.srv.node.Done():
			// Otherwise the watch would stay open at the last revision, and the caller would think
			// that nothing changes.
			return true, ws.c.srv.nodeStopped()
		case <-ws.ctx.Done():
			if gate.Isolated(ws.ctx) {
				return true, gate.ErrIsolated
			}
			return true, nil
		case ws.syncAt = <-ws.confirmed:
			ws.confirmed = nil
			return false, nil
		case <-ws.wakeup:
			return false, nil
		case <-rested:
			return false, nil
		case <-ready:
			// Do not pause while replaying history, or only 64 KiB would be sent per pause.
			rest := ws.pause()
			if !drained || rest <= 0 {
				return false, nil
			}
			ws.c.srv.node.WatchPauses(rest)
			ready, rested = nil, time.After(rest)
		}
	}
}

// If many watches follow the same keys, waking them for each log entry dominates CPU time: about 20 µs each,
// including the reader, and almost none of it for encoding. Each watch therefore pauses between writes and
// coalesces the events. The pause grows with the number of such watches, so that together they use about a
// twelfth of a core, up to a cap. With 100 watches and 16 writers, this saves a third of the CPU time and
// allows a third more puts, so events also arrive sooner. A watch does not pause if it is the only one, or has
// been idle for the length of a pause.
//
// Rejected: one timer that wakes all watches together. In alternating runs with a hundred watches, it took 1.02
// and 1.11 times the CPU time per put.
const (
	pausePerWatch = 250 * time.Microsecond
	maxWatchPause = 16 * time.Millisecond
)

// pause returns how long the watch must wait before its next write, 0 or less if it can write now.
func (ws *watchStream) pause() time.Duration {
	sharing := ws.w.Sharing()
	if sharing == 1 {
		return 0
	}
	return min(time.Duration(sharing)*pausePerWatch, maxWatchPause) - time.Since(ws.wrote)
}

// always is a channel that is always ready.
var always = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// gather buffers the available frames, and writes them once they fill the buffer. It returns after one such
// write, so that the caller can check whether the watch must end. drained is set if no frames are left, or if a
// watch with follow=false is complete.
func (ws *watchStream) gather() (drained bool, p *trivetpb.Problem) {
	frames := 0
	defer func() { ws.c.srv.metrics.http.frames.Add(float64(frames)) }()
	for ws.err == nil {
		given := ws.w.Through()
		f, err := ws.w.Next()
		switch {
		case err != nil:
			return false, ws.c.srv.problemOf(err, false)
		case f == nil:
			// Through is at least syncAt, because frames are available as soon as their revision is
			// visible.
			ws.sync(ws.w.Through())
			return true, nil
		case f.Revision > ws.syncAt:
			ws.sync(max(given, ws.syncAt))
			if ws.ends() {
				return true, nil
			}
		}
		frames++
		ws.begin()
		if ws.buf.B = ws.form.AppendFrame(ws.buf.B, f, ws); ws.mustSend() {
			ws.send()
			return false, nil
		}
	}
	return false, nil
}

// sync buffers the synced frame, unless it was already written or syncAt is unknown.
func (ws *watchStream) sync(revision uint64) {
	if !ws.synced && ws.syncAt != 0 {
		ws.synced = true
		ws.begin()
		ws.buf.B = ws.form.AppendRevision(ws.buf.B, "synced", revision)
	}
}

// ends reports whether a watch with follow=false is complete.
func (ws *watchStream) ends() bool { return ws.once && ws.synced }

// begin makes sure that there is a buffer.
func (ws *watchStream) begin() {
	if ws.buf == nil {
		ws.buf = encode.TakeBuffer()
	}
}

// send writes what was collected and releases the buffer.
func (ws *watchStream) send() {
	if ws.buf == nil {
		return
	}
	ws.write(ws.buf.B)
	ws.buf.Release()
	ws.memory.release(ws.c)
	ws.buf, ws.split = nil, false
}

// Spill implements encode.Spiller: it writes a full buffer in the middle of a frame.
func (ws *watchStream) Spill(b []byte) []byte {
	if len(b) < encode.PieceBytes || !ws.memory.full(ws.c, b, encode.SpillBytes) {
		return b
	}
	ws.write(b)
	ws.c.startMeter()
	ws.split = true
	return b[:0]
}

// mustSend reports whether send must follow the end of the current frame. The rest of a split frame is
// written alone, because the caller's permissions can only be checked between frames.
func (ws *watchStream) mustSend() bool {
	return ws.split || ws.memory.full(ws.c, ws.buf.B, encode.SpillBytes)
}

// errNotAllowed ends a watch whose caller has lost permission, after the error frame was sent.
var errNotAllowed = errors.New("the caller may no longer read the keys")

// checkRights ends the watch with an error frame if its caller may no longer read the keys; the buffered frames
// are then dropped. It runs just before a write, so that permissions are checked after the events were read
// (see call.may). It does nothing in the middle of a split frame.
func (ws *watchStream) checkRights() {
	if ws.c.caller == nil || ws.err != nil || ws.split {
		return
	}
	now := ws.c.srv.node.Store().APITokens()
	if now == ws.tokens {
		return
	}
	ws.tokens = now
	if p := ws.c.mayReadRange(ws.keys); p != nil {
		ws.extendDeadline()
		_ = ws.writePiece(ws.form.AppendError(nil, p))
		ws.err = errNotAllowed
	}
}

// write writes b to the connection, within WriteTimeout.
func (ws *watchStream) write(b []byte) {
	ws.c.stopMeter()
	if ws.checkRights(); ws.err != nil || len(b) == 0 {
		return
	}
	ws.extendDeadline()
	before := ws.c.bytesOut
	ws.err = ws.writePiece(b)
	ws.c.srv.metrics.http.writes.Inc()
	ws.bytesOut.Add(float64(ws.c.bytesOut - before))
}

// writePiece writes b to the connection in one system call, because with a hundred watches most of
// the cost is in these calls and in waking the readers.
func (ws *watchStream) writePiece(b []byte) error {
	cork := ws.conn != nil
	if cork {
		ws.conn.Cork()
	}
	err := ws.c.write(b)
	if err == nil {
		err = ws.flush()
	}
	if cork {
		err = errors.Join(err, ws.conn.Uncork())
	}
	return err
}

func (ws *watchStream) flush() error {
	if ws.flusher != nil {
		return ws.flusher.FlushError()
	}
	if f, ok := ws.c.w.(http.Flusher); ok {
		f.Flush()
	}
	return nil
}

// extendDeadline ensures that the next write has at least seven eighths of WriteTimeout. It does not set the
// deadline on every call, because that costs as much as copying a few kilobytes.
func (ws *watchStream) extendDeadline() {
	timeout := ws.c.srv.cfg.WriteTimeout
	ws.wrote = time.Now()
	if ws.deadline.Sub(ws.wrote) < timeout-timeout/8 {
		ws.deadline, ws.unbounded = ws.wrote.Add(timeout), false
		ws.c.setWriteDeadline(ws.deadline)
	}
}
