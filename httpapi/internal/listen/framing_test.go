package listen

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// net/http receives the input unchanged, except for blank lines before a request. Parsing does not depend on
// how the input is split.
func TestFramingDoesNotDependOnReadBoundaries(t *testing.T) {
	chunks := "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
	long := "GET /" + strings.Repeat("x", 100) + " HTTP/1.1\nA: " + strings.Repeat("Content-Length: 5", 10) + "\n\n"
	for _, row := range []struct {
		in        string
		chunked   bool
		ambiguous bool
	}{
		{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", false, false},
		{long + long, false, false},
		{"PUT / HTTP/1.1\r\nContent-Length: 4\r\ncontent-length:4\r\n\r\na\n\r\n" + chunks, true, false},
		{chunks + "A\r\nContent-Le\r\n0\r\n\r\nGET / HTTP/1.1\r\nContent-Length: 0\r\n\r\n", false, false},
		{chunks + "1 ;a=b\r\nx\r\n00\r\nContent-Length: 5\r\n\r\n" + chunks, true, false},
		{"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n", true, true},
		{"PUT / HTTP/1.1\r\nContent-Length: 0\r\nTransfer-Encoding:\r\n chunked\r\n\r\n", true, true},
		{"PUT /" + strings.Repeat("x", 100) + " HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" + chunks, true, true},
		{"PUT / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", false, true},
		{"PUT / HTTP/1.1\r\nContent-Length:\r\n 5\r\n\r\n", false, true},
		{"PUT / HTTP/1.1\r\nContent-Length: " + strings.Repeat(" ", 60) + "5\r\n\r\n", false, true},
		{chunks + "x\r\n", true, true},
		{chunks + "1\r\nab\r\n", true, true},
		{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\r\n\r\nContent-Length: x\r\n", false, false},
	} {
		for _, size := range []int{1, 2, 3, 7, len(row.in) + 4} {
			var f framing
			var out []byte
			for in := []byte("\r\n\r\n" + row.in); len(in) > 0; in = in[min(size, len(in)):] {
				out = append(out, f.follow(append([]byte{}, in[:min(size, len(in))]...))...)
			}
			require.Equal(t, row.in, string(out), "pieces of %d", size)
			require.Equal(t, row.chunked, f.chunked.Load(), "%q in pieces of %d", row.in, size)
			require.Equal(t, row.ambiguous, f.ambiguous.Load(), "%q in pieces of %d", row.in, size)
		}
	}
}

// Request boundaries match those of net/http, or the connection is closed.
func FuzzFraming(f *testing.F) {
	chunked := "PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
	for _, seed := range []string{
		head("GET", "/") + withBody("PUT", "/", "ab\r\n") + head("GET", "/"),
		chunked + "2;a\r\nab\r\n0\r\nA: b\r\n\r\n" + chunked + "0\r\n\r\n",
		"PUT / HTTP/1.1\nHost: x\nContent-Length:\n 1\n\na" + head("GET", "/"),
		"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var follower framing
		in := bufio.NewReader(bytes.NewReader(bytes.TrimLeft(data, "\r\n")))
		for rest := data; ; {
			r, err := http.ReadRequest(in)
			if err != nil || r.ProtoMajor != 1 || r.ProtoMinor != 1 {
				return // net/http ends the connection, or nothing is chunked
			}
			if _, err := io.Copy(io.Discard, r.Body); err != nil {
				return
			}
			left, err := io.ReadAll(in)
			require.NoError(t, err)
			follower.follow(append([]byte{}, rest[:len(rest)-len(left)]...))
			if follower.ambiguous.Load() || follower.state == framingOver {
				return
			}
			require.Equal(t, framingStart, follower.state, "%q of %q", rest[:len(rest)-len(left)], data)
			require.Equal(t, len(r.TransferEncoding) > 0, follower.chunked.Load())
			rest = left
			in = bufio.NewReader(bytes.NewReader(bytes.TrimLeft(left, "\r\n")))
		}
	})
}
