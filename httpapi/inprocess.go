package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"

	"trivet/httpapi/internal/request"
)

// Transport returns an in-process transport that sends every request to this server, regardless of
// its host. A service that embeds a member can use it as client.Config.Transport. Connection limits
// do not apply. A request is in flight until its response body is read or closed, or its context is
// done.
//
// Shutdown waits for these requests too.
func (s *Server) Transport() http.RoundTripper { return inProcess{s} }

type inProcess struct{ s *Server }

// RoundTrip returns once the headers are written. The body is streamed.
func (t inProcess) RoundTrip(req *http.Request) (*http.Response, error) {
	body := req.Body
	if body == nil {
		body = http.NoBody
	}
	if !t.s.local.enter() {
		body.Close()
		return nil, http.ErrServerClosed
	}
	ctx, cancel := context.WithCancel(req.Context())
	r := req.Clone(ctx)
	r.Body, r.RequestURI, r.RemoteAddr = body, r.URL.RequestURI(), "in process"
	if r.Host == "" {
		r.Host = r.URL.Host
	}
	pr, pw := io.Pipe()
	w := &localWriter{pipe: pw, header: http.Header{}, head: make(chan *http.Response, 1), request: req}
	w.body = &localBody{PipeReader: pr, cancel: cancel}
	// A canceled caller stops reading, which must not block the handler.
	stop := context.AfterFunc(req.Context(), func() { pw.CloseWithError(req.Context().Err()) })
	// Likewise, the handler must not wait for a request body that no longer comes.
	endBody := context.AfterFunc(ctx, func() { body.Close() })
	go func() {
		defer t.s.local.leave()
		defer cancel()
		defer stop()
		defer body.Close()
		defer endBody()
		defer func() {
			// net/http would close the connection here. Fail the reader too, so that a truncated response does
			// not look complete.
			if cause := recover(); cause != nil {
				w.fail(io.ErrUnexpectedEOF)
				if cause != http.ErrAbortHandler {
					t.s.cfg.Logger.Error("httpapi: a handler panicked", "panic", cause)
				}
				return
			}
			w.WriteHeader(http.StatusOK)
			pw.Close()
		}()
		t.s.ServeHTTP(w, r)
	}()
	select {
	case resp := <-w.head:
		if resp == nil {
			return nil, io.ErrUnexpectedEOF
		}
		return resp, nil
	case <-ctx.Done():
		pr.CloseWithError(ctx.Err()) // the handler ends by itself
		return nil, ctx.Err()
	}
}

// localWriter is the ResponseWriter of a request in the same process. It belongs to the handler's
// goroutine.
type localWriter struct {
	pipe    *io.PipeWriter
	body    *localBody
	header  http.Header
	head    chan *http.Response // receives the response once, or nil if the handler failed before writing the headers
	request *http.Request
	written bool
}

func (w *localWriter) Header() http.Header { return w.header }

func (w *localWriter) WriteHeader(status int) {
	if w.written {
		return
	}
	w.written = true
	resp := &http.Response{
		Status: strconv.Itoa(status) + " " + http.StatusText(status), StatusCode: status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: w.header.Clone(), Body: w.body, ContentLength: -1, Request: w.request,
	}
	if n, ok := request.ParseDigits(w.header.Get("Content-Length")); ok {
		resp.ContentLength = int64(n)
	}
	w.head <- resp
}

func (w *localWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.pipe.Write(p)
}

// Flush does nothing, because the pipe is unbuffered.
func (w *localWriter) Flush() {}

func (w *localWriter) fail(err error) {
	if !w.written {
		w.written = true
		w.head <- nil
	}
	w.pipe.CloseWithError(err)
}

// localBody is a response body. Closing it ends the request.
type localBody struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (b *localBody) Close() error {
	b.cancel()
	return b.PipeReader.Close()
}

// errLocalBusy is returned by Shutdown if requests in the same process did not end in time.
var errLocalBusy = errors.New("httpapi: in-process requests are still in flight")

// localCalls counts the requests in the same process.
type localCalls struct {
	mu     sync.Mutex
	count  int
	closed bool
	idle   chan struct{} // closed once closed is set and count is 0
}

func (l *localCalls) enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.count++
	}
	return !l.closed
}

func (l *localCalls) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.count--; l.count == 0 && l.closed {
		close(l.idle)
	}
}

// close refuses new requests, and returns a channel that is closed once all others have ended.
func (l *localCalls) close() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed, l.idle = true, make(chan struct{})
		if l.count == 0 {
			close(l.idle)
		}
	}
	return l.idle
}
