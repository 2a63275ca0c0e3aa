package httpapi

import (
	"net"
	"net/http"
	"time"

	"trivet/httpapi/internal/listen"
)

// streamWriter gives an HTTP/2 response the write deadline semantics of HTTP/1. net/http resets a
// stream as soon as its deadline passes, even if no write is in progress, which would abort a request
// that waits for a lock or for log entries. So the deadline is armed only during writes.
type streamWriter struct {
	http.ResponseWriter
	*http.ResponseController
	deadline time.Time
}

func newStreamWriter(w http.ResponseWriter, deadline time.Time) *streamWriter {
	sw := &streamWriter{w, http.NewResponseController(w), deadline}
	sw.disarm()
	return sw
}

func (w *streamWriter) arm()    { _ = w.ResponseController.SetWriteDeadline(w.deadline) }
func (w *streamWriter) disarm() { _ = w.ResponseController.SetWriteDeadline(time.Time{}) }

func (w *streamWriter) SetWriteDeadline(t time.Time) error {
	w.deadline = t
	return nil
}

func (w *streamWriter) Write(p []byte) (int, error) {
	w.arm()
	defer w.disarm()
	return w.ResponseWriter.Write(p)
}

func (w *streamWriter) FlushError() error {
	w.arm()
	defer w.disarm()
	return w.Flush()
}

// serveStream serves an HTTP/2 request. Even a rejected stream holds memory for as long as its client sends the
// body or does not read the response, so a stream that exceeds its budget is reset. On a secured server, a
// stream without a valid token is charged to its client's address, for the number of header and body bytes that
// it can buffer.
func (c *call) serveStream() {
	_ = c.authenticate(needsNothing) // with needsNothing, it neither waits nor fails
	budget, name, units := c.srv.streams, c.name(), int64(1)
	if c.caller == nil && c.srv.cfg.RequireToken {
		budget = c.srv.anonymousStreams
		name, _, _ = net.SplitHostPort(c.r.RemoteAddr)
		units = int64(c.srv.cfg.MaxHeaderBytes) + int64(min(uint64(c.r.ContentLength), streamWindowBytes)) // an unknown length is -1, and so counts as a full window
	}
	if !budget.Take(name, units) {
		c.srv.metrics.http.refused.WithLabelValues(string(refusedStreams)).Inc()
		panic(http.ErrAbortHandler)
	}
	defer budget.Release(name, units)
	c.serve()
	c.finishStream()
}

// finishStream runs after the handler of an HTTP/2 request.
func (c *call) finishStream() {
	// net/http resets a stream whose body is incomplete. Some clients, such as Java's, then never
	// read the response, so a bounded remainder is discarded first.
	if length := c.r.ContentLength; length != c.bytesIn && length <= listen.LingerBodyBytes {
		scratch := bodyBuffers.Get(16 << 10)
		c.srv.conns.Discard(c.r.Body, http.NewResponseController(c.w).SetReadDeadline, scratch.B, listen.LingerBodyBytes)
		bodyBuffers.Put(scratch)
	}
	if w, ok := c.w.(*streamWriter); ok {
		w.deadline = time.Now().Add(c.srv.cfg.WriteTimeout)
		w.arm() // net/http still has to send what it has buffered
	}
}
