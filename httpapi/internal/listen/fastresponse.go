package listen

import (
	"net/http"
	"strconv"
	"time"
)

// Field is a header field. Its name is in canonical form.
type Field struct{ Name, Value string }

// fastResponse is the current response of a FastConn.
type fastResponse struct {
	// buf holds what is not sent yet. It is nil between two responses.
	buf *buffer
	// headWritten is set once there is a status line, chunked if the body is sent in chunks, close
	// if the connection is closed after the response, deadlineSet if the handler has set a deadline.
	headWritten, chunked, close, deadlineSet bool
	// fullDuplex is set if the handler reads the rest of the body itself, after it has responded.
	fullDuplex bool
	// start is when the handler began.
	start time.Time
	// writes counts the writes to the connection.
	writes int
	// err is the first write error.
	err  error
	date dateHeader
}

func (a *fastResponse) begin() {
	a.buf = takeBuffer()
	a.headWritten, a.chunked, a.close, a.deadlineSet, a.fullDuplex = false, false, false, false, false
}

func (a *fastResponse) end() {
	a.buf.release()
	a.buf = nil
}

// WriteHead writes the status line and the header fields. Without a Content-Length, the body is sent in chunks,
// unless the status is 304.
//
// Like net/http, WriteHead first discards the rest of the request's body, because the next request follows it.
// It skips that step if the connection will be closed, or after EnableFullDuplex.
//
// start is when the handler began. It determines the Date field and the default write deadline.
func (s *FastConn) WriteHead(status int, fields []Field, start time.Time) {
	a := &s.out
	if a.headWritten {
		return
	}
	a.headWritten, a.start = true, start
	for _, f := range fields {
		a.close = a.close || (f.Name == "Connection" && f.Value == "close")
	}
	cut := !a.close && !a.fullDuplex && !s.body.discard()
	a.close = a.close || cut
	b := append(a.buf.b, "HTTP/1.1 "[s.conn.takeSentAhead():]...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(append(b, ' '), http.StatusText(status)...)
	b = append(append(b, "\r\nDate: "...), a.date.at(start)...)
	a.chunked = status != http.StatusNotModified
	for _, f := range fields {
		if f.Name == "Content-Length" {
			a.chunked = false
		}
		b = append(append(append(b, "\r\n"...), f.Name...), ": "...)
		for i := range len(f.Value) {
			// A line break in a value would begin another header field. net/http replaces them too.
			if c := f.Value[i]; c == '\r' || c == '\n' {
				b = append(b, ' ')
			} else {
				b = append(b, c)
			}
		}
	}
	if a.chunked {
		b = append(b, "\r\nTransfer-Encoding: chunked"...)
	}
	if cut {
		b = append(b, "\r\nConnection: close"...)
	}
	a.buf.b = append(b, "\r\n\r\n"...)
}

// EnableFullDuplex lets the response precede the rest of the body. The handler must then read all of it,
// or the connection is closed.
func (s *FastConn) EnableFullDuplex() error {
	s.out.fullDuplex = true
	return nil
}

// Header is part of http.ResponseWriter. Its fields are not sent: use WriteHead.
func (s *FastConn) Header() http.Header { return http.Header{} }

// WriteHeader is part of http.ResponseWriter.
func (s *FastConn) WriteHeader(status int) { s.WriteHead(status, nil, time.Now()) }

// Write writes a part of the body. Short parts are collected, and sent together with what comes
// before and after them. Long parts are sent without a copy.
func (s *FastConn) Write(p []byte) (int, error) {
	a := &s.out
	if a.err != nil || len(p) == 0 {
		return 0, a.err
	}
	if a.chunked {
		a.buf.b = append(strconv.AppendInt(a.buf.b, int64(len(p)), 16), "\r\n"...)
	}
	if len(p) < corkBytes {
		a.buf.b = append(a.buf.b, p...)
	} else {
		s.send(p)
	}
	if a.chunked {
		a.buf.b = append(a.buf.b, "\r\n"...)
	}
	if len(a.buf.b) >= corkBytes {
		s.send(nil)
	}
	if a.err != nil {
		return 0, a.err
	}
	return len(p), nil
}

// send sends what was collected, followed by p.
func (s *FastConn) send(p []byte) {
	a := &s.out
	if a.err != nil || len(a.buf.b)+len(p) == 0 {
		return
	}
	if most := s.srv.cfg.ResponseTimeout; !a.deadlineSet && s.writeBy.Sub(a.start) < most {
		// Add 25%, so that the deadline need not be set for every response.
		s.writeBy = a.start.Add(most * 5 / 4)
		_ = s.nc.SetWriteDeadline(s.writeBy)
	}
	a.writes++
	if len(p) == 0 {
		_, a.err = s.nc.Write(a.buf.b)
	} else {
		a.err = writeParts(s.nc, a.buf.b, p)
	}
	a.buf.b = a.buf.b[:0]
}

// FlushError sends what was collected.
func (s *FastConn) FlushError() error {
	s.send(nil)
	return s.out.err
}

// Flush is part of http.Flusher.
func (s *FastConn) Flush() { _ = s.FlushError() }

// finish sends the rest of the response. It returns false if the response was not sent completely.
func (a *fastResponse) finish(s *FastConn) bool {
	if a.chunked && a.err == nil {
		a.buf.b = append(a.buf.b, "0\r\n\r\n"...)
	}
	s.send(nil)
	return a.err == nil && a.headWritten
}

// dateHeader is the Date of responses, which is formatted once a second.
type dateHeader struct {
	second int64
	value  string
}

func (d *dateHeader) at(now time.Time) string {
	if second := now.Unix(); second != d.second {
		d.second, d.value = second, now.UTC().Format(http.TimeFormat)
	}
	return d.value
}
