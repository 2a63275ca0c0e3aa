package target

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Presigning shows a request's URL without sending it.
func TestRequestsGoToTheGivenEndpoint(t *testing.T) {
	for _, name := range []string{"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	hostOf := func(endpoint, region string) string {
		b, err := newBucket("backups", Options{Endpoint: endpoint, Region: region, PathStyle: true})
		require.NoError(t, err)
		u, err := b.core.Load().PresignedGetObject(t.Context(), b.name, "object", time.Minute, nil)
		require.NoError(t, err)
		return u.Host
	}
	for _, host := range []string{
		"s3.us-west-2.amazonaws.com", "s3.dualstack.us-west-2.amazonaws.com", "s3-fips.us-west-2.amazonaws.com",
		"bucket.vpce-1a2b.s3.us-west-2.vpce.amazonaws.com", "s3.example.com:9000",
	} {
		for _, region := range []string{"us-west-2", ""} {
			require.Equal(t, host, hostOf("https://"+host, region), "region %q", region)
		}
	}
	require.Equal(t, "s3.dualstack.us-west-2.amazonaws.com", hostOf("", "us-west-2"), "the default also works without IPv4")
}

// A download is exact however it is framed, wherever it is first cut, and whether or not the service honors ranges.
func TestInterruptedDownloadsResumeWithAnyHTTPFraming(t *testing.T) {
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
func TestAMultipartErrorWithStatus200IsRetried(t *testing.T) {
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
