package routebody

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"sync/atomic"
	"time"
)

// maxBufferedBytes is the size of the largest body that is buffered for retries.
const maxBufferedBytes = 256 << 10

// ContinueTimeout is how long a streamed body waits for the owner's "100 Continue" before it is
// sent anyway, as with http.DefaultTransport. Only tests change it.
var ContinueTimeout = time.Second

// Body is a buffered or streamed request body that may be offered to several instances in turn.
type Body struct {
	// head is an entire buffered body, or the part of a streamed one that was read to check its
	// size.
	head []byte
	// rest follows head. It is nil for a buffered body.
	rest io.Reader
}

// MayBeStreamed reports whether the instance that forwarded r may be unable to resend it.
func MayBeStreamed(r *http.Request) bool {
	return r.ContentLength > maxBufferedBytes || r.ContentLength < 0
}

// Read returns the body of r, buffering it if it is small.
func Read(r *http.Request) (*Body, error) {
	// Reading would send "100 Continue", but only the owner can decide to accept a large body.
	if r.ContentLength > maxBufferedBytes || r.ContentLength < 0 && r.Header.Get("Expect") != "" {
		return &Body{rest: r.Body}, nil
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, maxBufferedBytes+1))
	if len(head) <= maxBufferedBytes {
		return &Body{head: head}, err
	}
	return &Body{head: head, rest: r.Body}, err
}

// Buffered reports whether the body can be sent more than once.
func (b *Body) Buffered() bool { return b.rest == nil }

// Attach returns a copy of r that reads the body from the start. For a streamed body, this requires
// that no earlier copy was read.
func (b *Body) Attach(r *http.Request) *http.Request {
	r = r.WithContext(r.Context())
	if !b.Buffered() {
		r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(b.head), b.rest))
		return r
	}
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.head)), nil }
	r.Body, _ = r.GetBody()
	return r
}

// Reject responds to a request whose body could not be read.
func Reject(w http.ResponseWriter, err error) {
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		http.Error(w, "request body is too large", http.StatusRequestEntityTooLarge)
		return
	}
	http.Error(w, "request body is incomplete", http.StatusBadRequest)
}

// Stream is a body being sent to one instance, which the transport reads in its own goroutine.
//
// If the caller sent Expect, the instance asks for the body with "100 Continue", or declines it by responding
// first. Stream waits for that decision itself, because http.Transport does not report it.
type Stream struct {
	body io.Reader
	// decision runs once, to ask for the body or to decline it. Asking closes wanted, which unblocks Read.
	decision sync.Once
	wanted   chan struct{}
	// over is canceled when forwarding ends.
	over context.Context
	// conn is the connection to the instance. Only the goroutine that forwards the request uses it.
	conn net.Conn
	// end is the error that ended the body, or io.EOF if it was complete.
	end atomic.Pointer[error]
	// The server fills in trailerIn at the end of the body, and Read then copies it to TrailerOut, which the
	// transport sends. One map would race: the server may reach the end of the body while the transport is
	// still writing the header.
	trailerIn, TrailerOut http.Header
}

// StartStream returns a copy of r whose body is streamed. The context of r must be canceled when
// forwarding ends.
func StartStream(r *http.Request) (*http.Request, *Stream) {
	s := &Stream{body: r.Body, wanted: make(chan struct{}), over: r.Context(), trailerIn: r.Trailer}
	if r.Header.Get("Expect") == "" {
		s.want()
	} else {
		timer := time.AfterFunc(ContinueTimeout, s.want)
		context.AfterFunc(s.over, func() { timer.Stop() })
	}
	r = r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { s.conn = info.Conn },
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

func (s *Stream) want() { s.decision.Do(func() { close(s.wanted) }) }

// decline tells an instance that still reads the body that none will come.
func (s *Stream) decline() {
	s.decision.Do(func() {
		if conn, ok := s.conn.(interface{ CloseWrite() error }); ok {
			_ = conn.CloseWrite()
		}
	})
}

func (s *Stream) Read(p []byte) (int, error) {
	if end := s.end.Load(); end != nil {
		return 0, *end // the server may have closed the body by now
	}
	select {
	case <-s.wanted:
	case <-s.over.Done():
		return 0, s.over.Err()
	}
	n, err := s.body.Read(p)
	if errors.Is(err, http.ErrBodyReadAfterClose) {
		// The response started just as ContinueTimeout ended, so net/http has closed the body. The transport
		// would cut that response if Read failed before its end.
		<-s.over.Done()
	}
	if err == io.EOF {
		maps.Copy(s.TrailerOut, s.trailerIn)
	}
	if err != nil {
		end := err
		s.end.Store(&end)
	}
	return n, err
}

// OnResponse must be called before the owner's response is written to w.
func (s *Stream) OnResponse(w http.ResponseWriter, r *http.Request) {
	s.decline()
	// To reuse an HTTP/1 connection, net/http discards the unread body when the response starts. An
	// owner that is still reading would silently lose those bytes.
	if s.end.Load() == nil && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
}

// Err returns the error, other than io.EOF, from reading the incoming body.
func (s *Stream) Err() error {
	if end := s.end.Load(); end != nil && *end != io.EOF {
		return *end
	}
	return nil
}
