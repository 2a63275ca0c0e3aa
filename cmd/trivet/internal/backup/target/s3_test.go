package target

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// A download is exact however it is framed, wherever it is first cut, and whether or not the service honors ranges.
func TestDownloadsOfAnyFraming(t *testing.T) {
	m, to := newMock(t)
	for _, size := range []int{0, 10_000} {
		content := make([]byte, size)
		for i := range content {
			content[i] = byte(i % 251)
		}
		name := fmt.Sprint(size)
		m.fault = nil
		require.NoError(t, create(to, name, content))
		for _, framing := range []string{"length", "chunked", "close"} {
			for _, cut := range []int{0, size / 2, size} {
				for _, ranges := range []bool{true, false} {
					m.fault = reframe(m, framing, cut, ranges)
					require.True(t, bytes.Equal(content, read(t, to, name)), "%d bytes, %s, cut at %d, ranges %v", size, framing, cut, ranges)
				}
			}
		}
	}
}

// reframe returns a fault that delimits responses in the given way, and closes the first after cut bytes of its body.
func reframe(m *mock, framing string, cut int, ranges bool) func(http.ResponseWriter, *http.Request) bool {
	first := make(chan struct{}, 1)
	first <- struct{}{}
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !ranges {
			r.Header.Del("Range")
		}
		whole := httptest.NewRecorder()
		m.serve(whole, r)
		body, end := whole.Body.Bytes(), "0\r\n\r\n"
		select {
		case <-first:
			body, end = body[:cut], ""
		default:
		}
		if framing != "length" {
			whole.Header().Del("Content-Length")
		}
		if framing == "chunked" {
			whole.Header().Set("Transfer-Encoding", "chunked")
			if len(body) > 0 {
				body = fmt.Appendf(nil, "%x\r\n%s\r\n", len(body), body)
			}
			body = append(body, end...)
		}
		conn, _, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 %d X\r\nConnection: close\r\n", whole.Code)
		_ = whole.Header().Write(conn)
		fmt.Fprintf(conn, "\r\n%s", body)
		return true
	}
}

// S3 sends the status of a completion before it knows the result.
func TestAnErrorInASuccessfulCompletionIsRetried(t *testing.T) {
	m, to := newMock(t)
	bodies := make(chan string, 2)
	bodies <- "\n\n<Error><Code>InternalError</Code><Message>Please try again.</Message></Error>"
	bodies <- "\n\n"
	close(bodies)
	m.fault = func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPost || !r.URL.Query().Has("uploadId") {
			return false
		}
		body, failed := <-bodies
		if failed {
			_, _ = io.WriteString(w, body)
		}
		return failed
	}
	require.NoError(t, create(to, "o", make([]byte, 4*partBytes+1)))
	require.Equal(t, 1, m.begun, "the parts were uploaded again")
	require.Len(t, m.objects, 1)
}
