package httpapi

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"trivet/httpapi/internal/encode"
)

// progress sends one progress frame per interval to each watch. A server has one instance for text watches, and
// one for protobuf watches.
//
// With ten thousand watches, that is over a thousand frames a second. If each watch had its own timer, waking
// its goroutine, building the frame there and passing it through net/http would double the cost of the system
// call that sends it. So one goroutine does it for all. The interval is divided into slots, each watch is in
// one slot, and the slots take turns. While a watch's handler sleeps, this goroutine writes to the connection
// itself. It never blocks: what the connection does not accept at once is left to the handler, which has a
// deadline for it.
//
// The goroutine runs while there is any watch. The first watch that joins starts it; the last one that leaves
// stops it and waits for its end.
//
// A member that knows no leader may be cut off from a cluster that continues without it. Its watches would get
// no events, and could not tell that from a quiet cluster. So once the member has known no leader for
// leaderlessFor, it tells all protobuf watches at once, and again in each progress frame. Text watches get no
// progress frames during that time, and end if it lasts (watchStream.run). A member that is far behind counts
// as one without a leader.
type progress struct {
	slots []progressSlot
	// tick is the time between two slots.
	tick time.Duration
	// hasLeader reports whether the member knows a leader and is not far behind. leaderless is set while
	// hasLeader has been false for at least leaderlessFor.
	hasLeader  func() bool
	leaderless atomic.Bool
	// catchesUp is set if all watches get a progress frame as soon as there is a leader again. Text watches
	// need that, because they get none while there is no leader.
	catchesUp bool

	mu      sync.Mutex // guards the fields below and the slots
	watches int
	stop    chan struct{} // closed to stop the goroutine
	done    chan struct{} // closed when it has stopped
}

type progressSlot []*watchStream

// textProgressInterval is the default interval for text watches, whose clients and proxies notice a hung member
// only by its silence. The timeout in deploy/haproxy/trivet.cfg is derived from it and from
// request.DefaultTimeout, which is how long a text watch survives without a leader.
const textProgressInterval = 3 * time.Second

// progressTick is the approximate length of a slot. With ten thousand watches, the default intervals give fewer
// than two hundred frames at a time, so that they do not delay other work.
const progressTick = 50 * time.Millisecond

// leaderlessFor is how long a member must know no leader before it tells its watches: twice as long
// as an election takes on a fast network. leaderCheckInterval is how often it checks.
const (
	leaderlessFor       = 750 * time.Millisecond
	leaderCheckInterval = 100 * time.Millisecond
)

func newProgress(interval time.Duration, led func() bool) *progress {
	n := min(max(interval/progressTick, 1), 1024)
	return &progress{slots: make([]progressSlot, n), tick: max(interval/n, 1), hasLeader: led}
}

// join adds a watch to a slot. The returned function removes it, and must not be called while the
// watch's mu is locked.
func (p *progress) join(ws *watchStream) (leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// The slot is random, so that the frames of watches that were opened together are spread over
	// the interval.
	slot := &p.slots[rand.N(len(p.slots))]
	*slot = append(*slot, ws)
	if p.watches++; p.watches == 1 {
		p.leaderless.Store(false) // the old value may be outdated
		p.stop, p.done = make(chan struct{}), make(chan struct{})
		go p.run(p.stop, p.done)
	}
	if p.leaderless.Load() {
		ws.due = true // no lock is needed, because no other goroutine has the watch yet
	}
	return func() { p.leave(slot, ws) }
}

func (p *progress) leave(slot *progressSlot, ws *watchStream) {
	p.mu.Lock()
	i := slices.Index(*slot, ws)
	last := len(*slot) - 1
	(*slot)[i] = (*slot)[last]
	(*slot)[last] = nil
	*slot = (*slot)[:last]
	p.watches--
	ended, stop, done := p.watches == 0, p.stop, p.done
	p.mu.Unlock()
	if ended {
		close(stop)
		<-done
	}
}

// run serves one slot after the other, one at each tick, until stop is closed. After a late tick it
// catches up with the missed ones, because the interval is promised to callers.
func (p *progress) run(stop, done chan struct{}) {
	defer close(done)
	ticker := time.NewTicker(p.tick)
	defer ticker.Stop()
	look := time.NewTicker(leaderCheckInterval)
	defer look.Stop()
	start, gone := time.Now(), 0
	ledAt := start
	var due []*watchStream
	var out directWriter
	for {
		select {
		case <-stop:
			return
		case <-look.C:
			if p.hasLeader() {
				ledAt = time.Now()
			}
			leaderless := time.Since(ledAt) >= leaderlessFor
			if p.leaderless.Swap(leaderless) != leaderless && (leaderless || p.catchesUp) {
				for i := range p.slots {
					due = p.take(i, due, &out)
				}
			}
			continue
		case <-ticker.C:
		}
		// Catch up by at most one round of the slots.
		ticks := int(time.Since(start) / p.tick)
		for gone = max(gone, ticks-len(p.slots)); gone < ticks; gone++ {
			due = p.take(gone%len(p.slots), due, &out)
		}
	}
}

// take calls progressDue for each watch in a slot. due is scratch space for the list of watches, and is
// returned for reuse.
func (p *progress) take(slot int, due []*watchStream, out *directWriter) []*watchStream {
	p.mu.Lock()
	due = append(due[:0], p.slots[slot]...)
	p.mu.Unlock()
	for _, ws := range due {
		ws.progressDue(out)
	}
	clear(due) // do not retain ended watches
	return due
}

// progressDue sends the watch a progress frame. It writes the frame itself if the handler is asleep, the watch
// is up to date, the API tokens are unchanged (or the caller has none) and the connection allows direct writes.
// Otherwise it marks the frame as due, for the handler to write. It skips a sleeping text watch while the
// member is leaderless.
func (ws *watchStream) progressDue(out *directWriter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if !ws.asleep {
		ws.due = true
		return
	}
	leaderless := ws.progress.leaderless.Load()
	if leaderless && !ws.form.IsProto() {
		return // text watches have no progress frame that can report a missing leader
	}
	changedTokens := ws.c.caller != nil && ws.c.srv.node.Store().APITokens() != ws.tokens
	if ws.direct == nil || !ws.w.Idle() || changedTokens {
		ws.due = true
		ws.wakeHandler()
		return
	}
	if !ws.unbounded {
		// The write would fail if an old deadline had passed. No new one is needed, because the
		// write does not block, and setting one each time would be a tenth of the whole cost.
		_ = ws.conn.SetWriteDeadline(time.Time{})
		ws.deadline, ws.unbounded = time.Time{}, true
	}
	frame := out.progress(ws.form, ws.w.Through(), leaderless, ws.c.r.ProtoAtLeast(1, 1))
	ws.bytesOut.Add(float64(len(out.text)))
	if n := out.write(ws.direct, frame); n < len(frame) {
		ws.unsent = bytes.Clone(frame[n:])
		ws.wakeHandler()
	}
}

// wakeHandler wakes the handler if it is asleep. Otherwise the handler's next wait returns immediately.
func (ws *watchStream) wakeHandler() {
	select {
	case ws.wakeup <- struct{}{}:
	default:
	}
}

// takeDue reports whether the handler must write a progress frame, and clears the due flag.
func (ws *watchStream) takeDue() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	due := ws.due
	ws.due = false
	return due
}

// sleep allows progressDue to write to the connection until wake is called. All earlier output, including the
// headers, must have been flushed. The headers always are, because a watch begins by sending a frame or by
// flushing them.
func (ws *watchStream) sleep() {
	if ws.c.r.ProtoMajor > 1 && !ws.unbounded {
		// Over HTTP/2, a write deadline that passes ends the stream even if nothing is being
		// written.
		ws.c.setWriteDeadline(time.Time{})
		ws.deadline, ws.unbounded = time.Time{}, true
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.asleep = true
	if ws.due {
		ws.wakeHandler() // progress became due while the last frame was sent
	}
}

// wake takes the connection back from progressDue. It first sends the rest of a frame that was
// written only in part, because half a frame would corrupt everything after it.
func (ws *watchStream) wake() {
	ws.mu.Lock()
	rest := ws.unsent
	ws.asleep, ws.unsent = false, nil
	ws.mu.Unlock()
	if rest != nil {
		ws.extendDeadline()
		_, ws.err = ws.conn.Write(rest)
	}
}

// directWriter writes frames to connections without blocking. All writes of one goroutine share its
// buffers.
type directWriter struct {
	text, chunk []byte
	left        []byte                // the bytes that try writes
	n           int                   // how many of them were written
	try         func(fd uintptr) bool // cached, to avoid allocating a closure per write
}

// progress returns an encoded progress frame, as an HTTP chunk if the response is chunked. The
// result is valid until the next call.
func (d *directWriter) progress(form encode.WatchForm, revision uint64, leaderless, chunked bool) []byte {
	d.text = form.AppendProgress(d.text[:0], revision, leaderless)
	if !chunked {
		return d.text
	}
	d.chunk = strconv.AppendInt(d.chunk[:0], int64(len(d.text)), 16)
	d.chunk = append(d.chunk, "\r\n"...)
	d.chunk = append(d.chunk, d.text...)
	d.chunk = append(d.chunk, "\r\n"...)
	return d.chunk
}

// write writes as much of b as the connection accepts at once, and returns the number of bytes.
// Errors are not reported, because the handler gets them when it writes the rest.
func (d *directWriter) write(to syscall.RawConn, b []byte) int {
	if d.try == nil {
		d.try = func(fd uintptr) bool {
			d.n = writeNonblocking(fd, d.left)
			return true // never wait for the connection
		}
	}
	d.left, d.n = b, 0
	if err := to.Write(d.try); err != nil {
		return 0
	}
	return d.n
}
