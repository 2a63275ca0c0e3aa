package h1

import (
	"io"
	"time"
)

// Chunk is the number of written bytes that counts as progress. A shorter request fits into the kernel's
// buffer, so writing it does not show that the peer is reading.
const Chunk = 64 << 10

// A Watchdog ends an exchange when no bytes have moved for too long. The zero value does nothing.
type Watchdog struct {
	timer *time.Timer
	idle  time.Duration
}

// NewWatchdog returns a Watchdog that calls stalled after limit without progress. Once a transfer has begun, it
// waits at least a second, because TCP needs time to recover a lost packet.
func NewWatchdog(limit time.Duration, stalled func()) Watchdog {
	return Watchdog{time.AfterFunc(limit, stalled), max(limit, time.Second)}
}

// Stop releases the timer.
func (w Watchdog) Stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (w Watchdog) moved() {
	if w.timer != nil {
		w.timer.Reset(w.idle)
	}
}

// Body returns a response body whose reads count as progress.
func (w Watchdog) Body(body io.ReadCloser) io.ReadCloser { return watchedBody{body, w} }

type watchedBody struct {
	io.ReadCloser
	watchdog Watchdog
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.watchdog.moved()
	return b.ReadCloser.Read(p[:min(len(p), Chunk)]) // read at most Chunk, because a chunked body blocks until p is full
}
