package etcdapi

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// responseWriter resets a unary call if the client accepts no part of the response for writeTimeout. A
// stream that is not read may stay open.
type responseWriter struct {
	http.ResponseWriter
	control   *http.ResponseController
	streaming atomic.Bool
	writing   atomic.Bool // a Write or Flush is in progress
	extended  time.Time   // when Write last set the deadline

	mu sync.Mutex
	// finished is set once the handler has returned. control must not be used then.
	finished bool
}

func newResponseWriter(w http.ResponseWriter) *responseWriter {
	return &responseWriter{ResponseWriter: w, control: http.NewResponseController(w)}
}

func (w *responseWriter) Write(p []byte) (written int, _ error) {
	w.writing.Store(true)
	defer w.writing.Store(false)
	for part := range slices.Chunk(p, 64<<10) {
		if now := time.Now(); !w.streaming.Load() && now.Sub(w.extended) > time.Second {
			w.extended = now
			_ = w.control.SetWriteDeadline(now.Add(writeTimeout))
		}
		n, err := w.ResponseWriter.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *responseWriter) Flush() {
	w.writing.Store(true)
	defer w.writing.Store(false)
	_ = w.control.Flush()
}

// setDeadline calls a method of the controller from any goroutine, unless the handler has returned.
func (w *responseWriter) setDeadline(set func(*http.ResponseController, time.Time) error, t time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.finished {
		_ = set(w.control, t)
	}
}

func (w *responseWriter) finish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finished = true
}
