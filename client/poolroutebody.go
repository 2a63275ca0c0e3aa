package client

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync/atomic"
	"time"
)

// routeKeptBody is the longest body that is kept to be sent again. A longer one can be sent only
// once, so the owner is asked first, with "Expect: 100-continue" (RFC 9110, 10.1.1).
const routeKeptBody = 256 << 10

// routeContinue is how long a long body waits for the owner's "100 Continue". Then it is sent
// anyway: an instance in another language may never say so. Tests change it.
var routeContinue = time.Second

// routedBody is the body of a request that is forwarded, perhaps to several instances in turn.
type routedBody struct {
	// head is all of a short body. Of a long one it is what was read to find that out.
	head []byte
	// rest is what follows head; nil if the body is short.
	rest io.Reader
}

// readRoutedBody reads the request's body if it is short.
func readRoutedBody(r *http.Request) (*routedBody, error) {
	if r.ContentLength > routeKeptBody {
		return &routedBody{rest: r.Body}, nil
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, routeKeptBody+1))
	if len(head) <= routeKeptBody {
		return &routedBody{head: head}, err
	}
	return &routedBody{head: head, rest: r.Body}, err
}

func (b *routedBody) long() bool { return b.rest != nil }

// lendTo returns a copy of r that has the body from its beginning. takeBack reports whether the body
// can be lent again: it is short, or nobody has read from it, and now nobody will.
func (b *routedBody) lendTo(r *http.Request) (_ *http.Request, takeBack func() bool) {
	r = r.Clone(r.Context())
	if b.long() {
		lent := &lentBody{body: io.MultiReader(bytes.NewReader(b.head), b.rest)}
		r.Body = lent
		return r, lent.takeBack
	}
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.head)), nil }
	r.Body, _ = r.GetBody()
	return r, func() bool { return true }
}

// lentBody is a long body in the hands of a transport, whose goroutine may still begin to read it
// after RoundTrip has returned.
type lentBody struct {
	body  io.Reader
	state atomic.Int32
}

const (
	bodyUnread = iota
	bodyBegun
	bodyTakenBack
)

var errBodyTakenBack = errors.New("the body goes to another instance")

func (l *lentBody) Read(p []byte) (int, error) {
	if l.state.CompareAndSwap(bodyUnread, bodyBegun); l.state.Load() == bodyTakenBack {
		return 0, errBodyTakenBack
	}
	return l.body.Read(p)
}

// Close does nothing: the server closes the body that it made.
func (l *lentBody) Close() error { return nil }

func (l *lentBody) takeBack() bool { return l.state.CompareAndSwap(bodyUnread, bodyTakenBack) }

// askingFirst is a transport that sends a body only after the server's "100 Continue". It keeps
// that answer to itself, since the caller may not have asked for one.
type askingFirst struct{ http.RoundTripper }

func (a askingFirst) RoundTrip(r *http.Request) (*http.Response, error) {
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.Got1xxResponse != nil {
		// This is the trace that httputil.ReverseProxy has made for this request.
		passOn := trace.Got1xxResponse
		trace.Got1xxResponse = func(status int, header textproto.MIMEHeader) error {
			if status == http.StatusContinue {
				return nil
			}
			return passOn(status, header)
		}
	}
	r = r.Clone(r.Context())
	r.Header.Set("Expect", "100-continue")
	return a.RoundTripper.RoundTrip(r)
}

// askForBody has the server say "100 Continue", if the request waits for that. The server would do
// so by itself when the handler reads, but not once the handler has written a status.
func askForBody(r *http.Request) {
	if r.Header.Get("Expect") != "" {
		_, _ = r.Body.Read(nil) // an error comes again when the handler reads
	}
}
