package listen

import (
	"os"
	"sync"
	"time"
)

// disconnectCheckDelay is how long a response takes before disconnectWatch begins to check whether the
// client is still connected.
const disconnectCheckDelay = 50 * time.Millisecond

// disconnectReadBytes is the largest number of bytes that such a check reads.
const disconnectReadBytes = 256

// disconnectWatch detects a client that disconnects while its response takes long. Like net/http, it does
// so by reading from the connection. Any bytes that it reads are the beginning of the next request,
// and are kept for it.
//
// serve reads from the same connection. So disconnectWatch may read only while a handler runs and the
// request's body has been read completely: between begin and end.
type disconnectWatch struct {
	s     *FastConn
	timer *time.Timer
	// running is set while a handler runs.
	running bool
	// timerSet is set if the timer was started for the current request.
	timerSet bool
	// checkDone receives a value each time check returns.
	checkDone chan struct{}

	mu sync.Mutex
	// done is set once the request has ended; reading is set while check reads.
	done, reading bool
	got           [disconnectReadBytes]byte
	n             int
}

// begin is called before the handler.
func (w *disconnectWatch) begin() {
	w.running = true
	w.startTimer()
}

// startTimer starts the timer, if the request was read completely and no byte after it. If there
// are more bytes, the client was connected a moment ago. It may also have closed its sending half
// after its last request, which must not count as a disconnect.
func (w *disconnectWatch) startTimer() {
	if !w.running || w.timerSet || len(w.s.in)-w.s.at != w.s.body.left {
		return
	}
	w.timerSet = true
	if w.timer == nil {
		w.checkDone = make(chan struct{}, 1)
		w.timer = time.AfterFunc(disconnectCheckDelay, w.check)
	} else {
		w.timer.Reset(disconnectCheckDelay)
	}
}

// pause stops the timer, unless it has already fired. resume restarts it with the full delay, and must be called
// before end.
func (w *disconnectWatch) pause() (resume func()) {
	if !w.timerSet || !w.timer.Stop() {
		return func() {}
	}
	return func() { w.timer.Reset(disconnectCheckDelay) }
}

// check runs in its own goroutine when the timer fires.
func (w *disconnectWatch) check() {
	defer func() { w.checkDone <- struct{}{} }()
	w.mu.Lock()
	w.reading = !w.done
	if w.reading {
		// Clear the deadline, which was set for the arrival of the next request. This read must last until end
		// interrupts it, however long the response takes.
		_ = w.s.nc.SetReadDeadline(time.Time{})
	}
	w.mu.Unlock()
	if !w.reading {
		return
	}
	var err error
	w.n, err = w.s.nc.Read(w.got[:])
	if err != nil && !os.IsTimeout(err) {
		w.s.cancel()
	}
}

// end stops the check, because the handler has returned.
func (w *disconnectWatch) end() {
	w.running = false
	if !w.timerSet {
		return
	}
	w.timerSet = false
	if w.timer.Stop() {
		return
	}
	w.mu.Lock()
	w.done = true
	reading := w.reading
	w.mu.Unlock()
	if reading {
		// A deadline in the past is the only way to interrupt a Read.
		w.s.readUntil(time.Unix(1, 0))
	}
	<-w.checkDone
	s := w.s
	s.in, s.at = append(s.in[:copy(s.in, s.in[s.at:])], w.got[:w.n]...), 0
	w.n, w.done, w.reading = 0, false, false
}
