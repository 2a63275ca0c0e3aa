package httpapi

import (
	"errors"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// http2Answer is what an http2Stream has of its answer. A short one stays here until the handler has returned, and goes out in one piece. It
// belongs to the handler's goroutine.
type http2Answer struct {
	status int // 0 until there is one
	fields []field
	// body is what is not sent yet; nil if there is nothing.
	body    *buffer
	writeBy time.Time
	// headSent says that status and fields are sent, deadlineSet that the handler has set writeBy.
	headSent, deadlineSet bool
}

var errStreamEnded = errors.New("httpapi: the caller has ended the stream")

// writeHead sets the status and the header fields.
func (s *http2Stream) writeHead(status int, fields []field, now time.Time) {
	a := &s.out
	if a.status != 0 {
		return
	}
	a.status, a.fields = status, fields
	if !a.deadlineSet {
		a.writeBy = now.Add(s.conn.conn.srv.http.WriteTimeout)
	}
}

// Header is part of http.ResponseWriter. It is not used, because a call has its own header fields.
func (s *http2Stream) Header() http.Header { return http.Header{} }

// WriteHeader is part of http.ResponseWriter.
func (s *http2Stream) WriteHeader(status int) { s.writeHead(status, nil, time.Now()) }

// SetWriteDeadline sets the deadline for the next part of the answer.
func (s *http2Stream) SetWriteDeadline(t time.Time) error {
	s.out.writeBy, s.out.deadlineSet = t, true
	return nil
}

// Write writes a part of the body.
func (s *http2Stream) Write(p []byte) (int, error) {
	a := &s.out
	if a.body == nil {
		a.body = takeBuffer()
	}
	if len(a.body.b)+len(p) < corkBytes {
		a.body.b = append(a.body.b, p...)
	} else if err := s.send(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}

// FlushError sends what was collected.
func (s *http2Stream) FlushError() error { return s.send(nil, false) }

// Flush is part of http.Flusher.
func (s *http2Stream) Flush() { _ = s.FlushError() }

// finish ends the stream. If the answer is not whole, it does not look so.
func (s *http2Stream) finish(whole bool) {
	if whole && s.out.status != 0 {
		_ = s.send(nil, true)
		return
	}
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.Reset(http2.ErrCodeInternal)
}

// send sends what was collected, followed by p. It waits while the caller takes no more.
func (s *http2Stream) send(p []byte, last bool) error {
	a, hc := &s.out, s.Conn()
	var collected []byte
	if body := a.body; body != nil {
		collected, a.body = body.b, nil
		defer body.release()
	}
	hc.Lock()
	defer hc.Unlock()
	if !a.headSent {
		all := last && len(collected)+len(p) == 0
		if last && !all && !slices.ContainsFunc(a.fields, func(f field) bool { return f.name == "Content-Length" }) {
			a.fields = append(a.fields, field{"Content-Length", strconv.Itoa(len(collected))})
		}
		if s.sendHead(all); all {
			return nil
		}
	}
	if !s.Data(collected, [][]byte{p}, last, a.writeBy) {
		if !a.writeBy.IsZero() && time.Until(a.writeBy) <= 0 {
			return os.ErrDeadlineExceeded
		}
		return errStreamEnded
	}
	if !last {
		hc.FlushApart()
	}
	return nil
}

// sendHead sends the status and the header fields. The connection's lock must be held.
func (s *http2Stream) sendHead(last bool) {
	a, c := &s.out, s.conn
	a.headSent, s.expects = true, false
	c.fields = append(c.fields[:0], hpack.HeaderField{Name: ":status", Value: strconv.Itoa(a.status)}, hpack.HeaderField{Name: "date", Value: c.date.at(time.Now())})
	for _, f := range a.fields {
		switch {
		case f.name == "Connection":
			s.Conn().Retire()
		case httpguts.ValidHeaderFieldValue(f.value):
			// These would only push the others out of the caller's table.
			unique := f.name == "Etag" || f.name == "Trivet-Create-Revision" || f.name == "Trivet-Revision" && s.r.Method != http.MethodGet
			c.fields = append(c.fields, hpack.HeaderField{Name: lowerName(f.name), Value: f.value, Sensitive: unique})
		}
	}
	s.Headers(c.fields, last)
}

// lowerNames has the names of the fields of answers in lower case. No caller can add to them.
var lowerNames sync.Map

func lowerName(name string) string {
	lower, ok := lowerNames.Load(name)
	if !ok {
		lower, _ = lowerNames.LoadOrStore(name, strings.ToLower(name))
	}
	return lower.(string)
}
