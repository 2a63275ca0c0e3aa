package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"
)

// routeKeptBody is the longest body that is kept to be sent again.
const routeKeptBody = 256 << 10

// routeContinue is how long a body waits for the owner's "100 Continue", if the caller waits for
// that too. Then it is sent anyway, as with http.DefaultTransport. Tests change it.
var routeContinue = time.Second

// routedBody is the body of a request that is forwarded, perhaps to several instances in turn. It is
// either kept or streamed.
type routedBody struct {
	// head is all of a kept body. Of a streamed one it is what was read to find out its length.
	head []byte
	// rest is what follows head; nil if the body is kept.
	rest io.Reader
}

// mayBeStreamed reports whether the instance that has forwarded r may be unable to send it again.
func mayBeStreamed(r *http.Request) bool {
	return r.ContentLength > routeKeptBody || r.ContentLength < 0
}

// readRoutedBody reads the request's body if it is short.
func readRoutedBody(r *http.Request) (*routedBody, error) {
	// To read would say "100 Continue", and only the owner knows whether it wants a long body.
	if r.ContentLength > routeKeptBody || r.ContentLength < 0 && r.Header.Get("Expect") != "" {
		return &routedBody{rest: r.Body}, nil
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, routeKeptBody+1))
	if len(head) <= routeKeptBody {
		return &routedBody{head: head}, err
	}
	return &routedBody{head: head, rest: r.Body}, err
}

func (b *routedBody) kept() bool { return b.rest == nil }

// in returns a copy of r that has the body from its beginning. For a streamed body that holds only
// as long as no such copy was read.
func (b *routedBody) in(r *http.Request) *http.Request {
	r = r.WithContext(r.Context())
	if !b.kept() {
		r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(b.head), b.rest))
		return r
	}
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.head)), nil }
	r.Body, _ = r.GetBody()
	return r
}

// refuseBody answers a request whose body could not be read.
func refuseBody(w http.ResponseWriter, err error) {
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		http.Error(w, "the request's body is too large", http.StatusRequestEntityTooLarge)
		return
	}
	http.Error(w, "the request did not come whole", http.StatusBadRequest)
}

// streamedBody is a body on its way to one instance. The transport reads it in a goroutine of its own.
//
// It does the waiting for "100 Continue" itself. http.Transport would never send the body to a
// handler that begins its answer first and reads then.
type streamedBody struct {
	body io.Reader
	// wanted is closed by want; over ends with the forwarding.
	wanted chan struct{}
	want   func()
	over   context.Context
	// end is what the body has ended with: io.EOF if it came whole.
	end atomic.Pointer[error]
	// The server fills in trailerIn at the body's end, and the transport then sends trailerOut. They
	// cannot be one map: the server may read the body to its end while the transport is at the header.
	trailerIn, trailerOut http.Header
}

// startStreaming returns a copy of r whose body is streamed. The context of r must end with the forwarding.
func startStreaming(r *http.Request) (*http.Request, *streamedBody) {
	s := &streamedBody{body: r.Body, wanted: make(chan struct{}), over: r.Context(), trailerIn: r.Trailer}
	s.want = sync.OnceFunc(func() { close(s.wanted) })
	if r.Header.Get("Expect") == "" {
		s.want()
	} else {
		timer := time.AfterFunc(routeContinue, s.want)
		context.AfterFunc(s.over, func() { timer.Stop() })
	}
	r = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
			if status == http.StatusContinue {
				s.want()
			}
			return nil
		},
	}))
	r.Body = io.NopCloser(s)
	return r, s
}

func (s *streamedBody) Read(p []byte) (int, error) {
	if end := s.end.Load(); end != nil {
		return 0, *end // the server may have closed the body by now
	}
	select {
	case <-s.wanted:
	case <-s.over.Done():
		return 0, s.over.Err()
	}
	n, err := s.body.Read(p)
	if err == io.EOF {
		maps.Copy(s.trailerOut, s.trailerIn)
	}
	if err != nil {
		end := err
		s.end.Store(&end)
	}
	return n, err
}

// answered is called before the owner's answer is passed on to w.
func (s *streamedBody) answered(w http.ResponseWriter, r *http.Request, status int) {
	if status < http.StatusMultipleChoices {
		s.want()
	}
	// To keep a connection of HTTP/1, net/http discards what it can of the body when the answer
	// begins. An owner that still reads, whatever its status, would miss those bytes, and might not notice.
	if s.end.Load() == nil && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
}

// failure returns why the body could not be read from the caller; nil if nothing is wrong with it so far.
func (s *streamedBody) failure() error {
	if end := s.end.Load(); end != nil && *end != io.EOF {
		return *end
	}
	return nil
}
