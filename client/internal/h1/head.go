package h1

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// This file writes and parses simple HTTP heads (start line and headers), which is all that clients and members
// normally exchange. In net/http, that work is a sixth of the client's cost of a single call. Anything unusual
// falls back to net/http, and head_test.go checks that both paths agree.

// plain reports whether the head can be sent verbatim, without sanitizing or escaping.
func (p *Post) plain() bool {
	return plainHost(p.Base.Host) && plainTarget(p.Base.EscapedPath()) && plainTarget(p.Path) &&
		!slices.ContainsFunc(p.Query, func(q string) bool { return !plainTarget(q) }) &&
		!slices.ContainsFunc(p.Header, func(f Field) bool { return !plainHeader(f.Name, f.Value) || f.Name == "Content-Length" })
}

// appendHead appends the head, which must be plain.
func (p *Post) appendHead(b []byte) []byte {
	b = append(append(append(b, "POST "...), p.Base.EscapedPath()...), p.Path...)
	separator := byte('?')
	for _, q := range p.Query {
		b, separator = append(append(b, separator), q...), '&'
	}
	b = appendHeader(append(b, " HTTP/1.1\r\n"...), "Host", p.Base.Host)
	b = append(strconv.AppendInt(append(b, "Content-Length: "...), int64(len(p.Body)), 10), "\r\n"...)
	for _, f := range p.Header {
		b = appendHeader(b, f.Name, f.Value)
	}
	return append(b, "\r\n"...)
}

func appendHeader(b []byte, name, value string) []byte {
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}

// headReader parses the response heads of one connection. Consecutive responses usually have the same header
// names in the same order, so it reuses the previous Header and updates only the values that changed.
type headReader struct {
	// header is the previous Header, or nil. Its entries are subslices of values, in the order of names.
	header        http.Header
	names, values []string
	resp          http.Response
	body          sizedBody
}

// read is equivalent to http.ReadResponse for a POST. The result is valid until the next call.
func (h *headReader) read(r *bufio.Reader) (*http.Response, error) {
	if _, err := r.Peek(1); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	if h.readPlain(r) {
		return &h.resp, nil
	}
	return http.ReadResponse(r, nil)
}

// readPlain parses a head that is fully buffered in r and has the status "200 OK", a Content-Length, and only
// plain, distinct headers. For any other head, it consumes nothing and returns false.
func (h *headReader) readPlain(r *bufio.Reader) bool {
	const status = "HTTP/1.1 200 OK\r\n"
	buffered, _ := r.Peek(r.Buffered())
	rest, ok := bytes.CutPrefix(buffered, []byte(status))
	if !ok {
		return false
	}
	size := h.update(rest)
	if size == 0 {
		if size = h.parse(rest); size == 0 {
			return false
		}
	}
	length, err := strconv.ParseUint(h.header.Get("Content-Length"), 10, 63)
	if err != nil {
		return false
	}
	_, _ = r.Discard(len(status) + size) // cannot fail: the head is buffered
	h.body = sizedBody{r, int64(length)}
	h.resp = http.Response{
		Status: "200 OK", StatusCode: http.StatusOK, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: h.header, ContentLength: int64(length), Body: &h.body,
	}
	return true
}

// update parses the headers at the start of b if their names match the previous response's. It returns their
// size including the blank line, or 0 on a mismatch.
func (h *headReader) update(b []byte) (size int) {
	if h.header == nil {
		return 0
	}
	for i, name := range h.names {
		line := b[size:]
		end, from := bytes.IndexByte(line, '\n')-1, len(name)+len(": ")
		if end < from || line[end] != '\r' || string(line[:len(name)]) != name || string(line[len(name):from]) != ": " {
			return 0
		}
		if string(line[from:end]) != h.values[i] {
			value := string(line[from:end])
			if !plainValue(value) {
				return 0
			}
			h.values[i] = value
		}
		size += end + len("\r\n")
	}
	if !bytes.HasPrefix(b[size:], []byte("\r\n")) {
		return 0
	}
	return size + len("\r\n")
}

// parse is like update, but builds a new Header from any plain headers.
func (h *headReader) parse(b []byte) (size int) {
	*h = headReader{}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return 0
	}
	lines := strings.Split(string(b[:end]), "\r\n")
	header, names, values := make(http.Header, len(lines)), make([]string, len(lines)), make([]string, len(lines))
	for i, line := range lines {
		names[i], values[i], _ = strings.Cut(line, ": ")
		if !plainHeader(names[i], values[i]) || header[names[i]] != nil {
			return 0
		}
		header[names[i]] = values[i : i+1 : i+1]
	}
	h.header, h.names, h.values = header, names, values
	return end + len("\r\n\r\n")
}

// sizedBody is a response body with a Content-Length.
type sizedBody struct {
	r    *bufio.Reader
	left int64
}

func (b *sizedBody) Read(p []byte) (n int, err error) {
	if b.left > 0 {
		n, err = b.r.Read(p[:min(int64(len(p)), b.left)])
	}
	switch b.left -= int64(n); {
	case b.left == 0:
		return n, io.EOF
	case err == io.EOF:
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

// Close does not drain the body. Exchange.Close closes the connection if data remains.
func (b *sizedBody) Close() error { return nil }

// plainHeader reports whether net/http would pass a header through unchanged: its name is canonical and has no
// special handling, and its value is plain.
func plainHeader(name, value string) bool {
	switch name {
	case "", "Connection", "Host", "Pragma", "Trailer", "Transfer-Encoding":
		return false
	}
	for i := range len(name) {
		first := i == 0 || name[i-1] == '-'
		if c := name[i]; c != '-' && !(first && 'A' <= c && c <= 'Z') && !(!first && 'a' <= c && c <= 'z') {
			return false
		}
	}
	return plainValue(value)
}

// plainValue reports whether s is printable ASCII that is not empty, and neither begins nor ends with a space.
func plainValue(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return s != "" && s[0] != ' ' && s[len(s)-1] != ' '
}

// plainTarget reports whether s is printable ASCII without a space.
func plainTarget(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// plainHost reports whether s is a host name or an IP address without a zone, with an optional port.
func plainHost(s string) bool {
	for i := range len(s) {
		if c := s[i]; !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte(".:-_[]", c) >= 0) {
			return false
		}
	}
	return s != ""
}
