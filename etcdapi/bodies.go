package etcdapi

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

var errBuffersFull = errors.New("too many requests in flight: retry later")

// limitBodies bounds the size, arrival time and total memory of JSON request bodies, which the
// gateway reads before the client is authenticated.
func (s *Server) limitBodies(next http.Handler) http.Handler {
	maxBytes := int64(s.cfg.maxMessageBytes()) * 4 / 3 // as base64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := &jsonBody{ReadCloser: http.MaxBytesReader(w, r.Body, maxBytes), memory: reservation{quota: &s.buffered}, control: http.NewResponseController(w)}
		defer body.finish()
		r.Body = body
		next.ServeHTTP(w, r)
	})
}

type jsonBody struct {
	io.ReadCloser
	memory  reservation
	started bool // Read has been called

	mu sync.Mutex
	// control is nil once the handler has returned. The gateway may still be reading then.
	control *http.ResponseController
}

func (b *jsonBody) Read(p []byte) (int, error) {
	if !b.started {
		b.started = true
		b.setDeadline(time.Now().Add(receiveTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	if !b.memory.grow(int64(n)) {
		return 0, errBuffersFull
	}
	if errors.Is(err, io.EOF) {
		b.setDeadline(time.Time{})
	}
	return n, err
}

func (b *jsonBody) setDeadline(t time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.control != nil {
		_ = b.control.SetReadDeadline(t)
	}
}

func (b *jsonBody) finish() {
	b.memory.close()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.control = nil
}
