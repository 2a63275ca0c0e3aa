package etcdapi

import (
	"errors"
	"io"
	"net/http"
	"time"
)

var errBuffersFull = errors.New("too many requests in flight: retry later")

// limitBody bounds the size, arrival time and memory of a JSON request body.
func (c *call) limitBody(w http.ResponseWriter, body io.ReadCloser) io.ReadCloser {
	maxBytes := int64(c.srv.cfg.maxMessageBytes()) * 4 / 3 // base64 adds a third
	return &jsonBody{ReadCloser: http.MaxBytesReader(w, body, maxBytes), call: c}
}

// jsonBody is a request body. The gateway may still be reading it after the handler has returned.
type jsonBody struct {
	io.ReadCloser
	call    *call
	started bool // Read has been called
}

func (b *jsonBody) Read(p []byte) (int, error) {
	if !b.started {
		b.started = true
		b.call.writer.setDeadline((*http.ResponseController).SetReadDeadline, time.Now().Add(receiveTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	if !b.call.request.grow(int64(n)) {
		return 0, errBuffersFull
	}
	if errors.Is(err, io.EOF) {
		b.call.writer.setDeadline((*http.ResponseController).SetReadDeadline, time.Time{})
	}
	return n, err
}
