package h1

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// net/http takes a sixth of what a lone call costs the client to write the head of its request and to read that of its answer. So plain
// heads, which are all that a client and a node usually exchange, are written and read here. Everything else is left to net/http, and
// head_test.go holds both ways to the same results.

var errBodyLength = errors.New("the body of the request has not the length that was announced")

// writeRequest writes what req.Write would. The order of the headers matters too: a node does not parse them again if their
// bytes are those of the request before.
func writeRequest(out *bytes.Buffer, req *http.Request) error {
	head, plain := appendPlainHead(out.AvailableBuffer(), req)
	if !plain {
		return req.Write(out)
	}
	out.Write(head)
	defer req.Body.Close()
	n, err := out.ReadFrom(req.Body)
	if err == nil && n != req.ContentLength {
		err = errBodyLength
	}
	return err
}

// appendPlainHead appends the head of a POST with a body of known length, in which nothing has to be cleaned, encoded or added.
func appendPlainHead(b []byte, req *http.Request) (_ []byte, plain bool) {
	target := req.URL.RequestURI()
	if req.Method != http.MethodPost || req.Body == nil || req.ContentLength <= 0 || req.Close || req.TransferEncoding != nil ||
		!plainHost(req.Host) || !plainValue(target) || len(req.Header["User-Agent"]) != 1 {
		return nil, false
	}
	b = append(append(append(b, "POST "...), target...), " HTTP/1.1\r\n"...)
	b = appendHeader(b, "Host", req.Host)
	b = appendHeader(b, "User-Agent", req.Header["User-Agent"][0])
	b = append(strconv.AppendInt(append(b, "Content-Length: "...), req.ContentLength, 10), "\r\n"...)
	names := make([]string, 0, 8) // on the stack
	for name, values := range req.Header {
		if len(values) != 1 || !plainHeader(name, values[0]) || name == "Content-Length" {
			return nil, false
		}
		if name != "User-Agent" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		b = appendHeader(b, name, req.Header[name][0])
	}
	return append(b, "\r\n"...), true
}

func appendHeader(b []byte, name, value string) []byte {
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}

// readResponse returns what http.ReadResponse would.
func readResponse(r *bufio.Reader, req *http.Request) (*http.Response, error) {
	if _, err := r.Peek(1); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	if resp := readPlainResponse(r, req); resp != nil {
		return resp, nil
	}
	return http.ReadResponse(r, req)
}

// readPlainResponse reads the head of a 200 with a Content-Length, if r has all of that head in its buffer. Otherwise it reads
// nothing, and returns nil.
func readPlainResponse(r *bufio.Reader, req *http.Request) *http.Response {
	const status = "HTTP/1.1 200 OK\r\n"
	buffered, _ := r.Peek(r.Buffered())
	end := bytes.Index(buffered, []byte("\r\n\r\n"))
	if end < len(status) || string(buffered[:len(status)]) != status || req.Method == http.MethodHead {
		return nil
	}
	lines := string(buffered[len(status):end]) // one allocation for all names and values
	count := strings.Count(lines, "\n") + 1
	header, values := make(http.Header, count), make([]string, 0, count)
	for line := range strings.SplitSeq(lines, "\r\n") {
		name, value, _ := strings.Cut(line, ": ")
		if !plainHeader(name, value) {
			return nil
		}
		values = append(values, value)
		header[name] = values[len(values)-1 : len(values) : len(values)]
	}
	length, err := strconv.ParseUint(header.Get("Content-Length"), 10, 63)
	if err != nil || len(header) != count { // or a name is there twice
		return nil
	}
	_, _ = r.Discard(end + len("\r\n\r\n")) // which is in the buffer
	return &http.Response{
		Status: "200 OK", StatusCode: http.StatusOK, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: header, ContentLength: int64(length), Body: &sizedBody{r, int64(length)}, Request: req,
	}
}

// sizedBody is the body of an answer with a Content-Length.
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

// Close leaves the rest unread: Answer.Close closes the connection then.
func (b *sizedBody) Close() error { return nil }

// plainHeader reports whether net/http would take a header as it is: its name is canonical, and none that it acts on.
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

// plainHost reports whether s is a name or an address without a zone, perhaps with a port.
func plainHost(s string) bool {
	for i := range len(s) {
		if c := s[i]; !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte(".:-[]", c) >= 0) {
			return false
		}
	}
	return s != ""
}
