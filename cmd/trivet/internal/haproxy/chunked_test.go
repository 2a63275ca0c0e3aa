package haproxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/poolkeys"
)

// upload is a chunked request for the key "a".
type upload struct {
	t *testing.T
	net.Conn
}

// upload sends the headers of a chunked request.
func (b *balancer) upload(path string, headers ...string) upload {
	conn, err := net.Dial("unix", b.dir+"/front.sock")
	require.NoError(b.t, err)
	b.t.Cleanup(func() { conn.Close() })
	_, err = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: b\r\nX-Key: a\r\nIdempotency-Key: k\r\nTransfer-Encoding: chunked\r\n%s\r\n\r\n",
		path, strings.Join(headers, "\r\n"))
	require.NoError(b.t, err)
	return upload{b.t, conn}
}

// send sends each chunk. An empty one ends the body.
func (u upload) send(chunks ...string) {
	for _, chunk := range chunks {
		_, err := fmt.Fprintf(u, "%x\r\n%s\r\n", len(chunk), chunk)
		require.NoError(u.t, err)
	}
}

// response returns "INSTANCE: RESPONSE", or the status of a failure.
func (u upload) response() string {
	for reader := bufio.NewReader(u); ; {
		resp, err := http.ReadResponse(reader, nil)
		require.NoError(u.t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(u.t, err)
		switch resp.StatusCode {
		case http.StatusContinue:
		case http.StatusOK:
			return resp.Header.Get("Instance") + ": " + string(body)
		default:
			return resp.Status
		}
	}
}

func TestASmallChunkedJSONBodyIsRetriedAtTheNextOwner(t *testing.T) {
	t.Parallel()
	for contentType, size := range map[string]int{
		"application/json":                  12,
		"Application/JSON; charset=utf-8":   8192,
		"application/merge-patch+json ;a=b": 12,
	} {
		t.Run(contentType, func(t *testing.T) {
			t.Parallel()
			b := startBalancer(t, retryingByHeader)
			b.edit("retries 3", "retries 1")
			x, y := startBackend(t, "x"), startBackend(t, "yy")
			f := b.follow()
			f.tell(exists, x.key("ready"), y.key("ready"), x.owning("a", 7, "owned"))
			body := strings.Repeat("1", size)
			u := b.upload("/slow", "Content-Type: "+contentType)
			u.send(body[:5], body[5:], "")
			await(t, x.began)
			x.Config.Close()
			y.finish <- struct{}{}
			f.say(x.gone(), y.owning("a", 8, "owned"))
			require.Equal(t, "yy: "+body+" p/67=8 k", u.response())
		})
	}
}

// A stream reaches the owner before it has ended. It does so even during a move, because it could not be retried.
func TestAStreamedUploadGoesStraightToTheOwner(t *testing.T) {
	t.Parallel()
	const asJSON = "Content-Type: application/json"
	for name, c := range map[string]struct {
		headers []string
		first   string
	}{
		"not JSON":     {[]string{"Content-Type: application/x-ndjson"}, "1"},
		"JSON lines":   {[]string{"Content-Type: application/jsonl"}, "1"},
		"slow JSON":    {[]string{asJSON}, "1"},
		"large JSON":   {[]string{asJSON}, strings.Repeat("1", 8193)},
		"huge JSON":    {[]string{asJSON}, strings.Repeat("1", 100_000)},
		"huge headers": {[]string{asJSON, "Cookie: " + strings.Repeat("c", 8000)}, strings.Repeat("1", 100_000)},
		"asks to send": {[]string{asJSON, "Expect: 100-continue"}, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBalancer(t, retryingByHeader)
			x := startBackend(t, "x")
			f := b.follow()
			f.tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
			f.tell(x.owning("a", 7, poolkeys.Releasing))
			u := b.upload("/stream", c.headers...)
			u.send(c.first)
			await(t, x.began)
			u.send("2", "")
			require.Equal(t, "x: "+c.first+"2 p/67=7 k", u.response())
		})
	}
}

// HAProxy merges ACLs that have the same name.
func TestTheFrontendLeavesTheNamesOfACLsToItsUser(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit("option forwardfor", "option forwardfor\nacl json path_end .json\nacl chunked path /chunked\nhttp-request deny if json || chunked")
	x := startBackend(t, "x")
	b.follow().tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
	u := b.upload("/", "Content-Type: application/json")
	u.send("1", "")
	require.Equal(t, "x: 1 p/67=7 k", u.response())
}

// After a reload that adds --retry-broken, the old process sends its waiting requests, which have no ID, to the new one.
func TestChunkedRequestsWithoutAnIDDoNotShareTheLimitOnDeliveries(t *testing.T) {
	t.Parallel()
	b := startBalancer(t, retryingByHeader)
	b.edit(":%[uuid]", "")
	x := startBackend(t, "x")
	b.follow().tell(exists, x.key("ready"), x.owning("a", 7, "owned"))
	for range 5 {
		u := b.upload("/", "Content-Type: application/json")
		u.send("1", "")
		require.Equal(t, "x: 1 p/67=7 k", u.response())
	}
}
