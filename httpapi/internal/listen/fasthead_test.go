package listen

import (
	"bufio"
	"bytes"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// Headers that common clients add.
var (
	nodeFetch = []string{"connection: keep-alive", "accept: */*", "accept-language: *", "sec-fetch-mode: cors", "user-agent: node",
		"accept-encoding: gzip, deflate"}
	javaClient = []string{"Connection: Upgrade, HTTP2-Settings", "HTTP2-Settings: AAEAAEAAAAIAAAAAAAMAAAAAAAQBAAAAAAUAAEAAAAYABgAA",
		"Upgrade: h2c", "User-Agent: Java-http-client/21.0.4"}
	telemetry = []string{"User-Agent: okhttp/4.12.0", "Accept-Encoding: gzip", "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		"tracestate: a=b", "baggage: userId=alice,serverNode=DF%2028", "X-B3-TraceId: 80f198ee56343ba864fe8b2a57d3eff7",
		"X-Envoy-Expected-Rq-Timeout-Ms: 15000", "x-amzn-trace-id: Root=1"}
)

// FuzzFastPathHead checks that net/http parses every head that the fast path accepts in the same way,
// regardless of the previous head.
func FuzzFastPathHead(f *testing.F) {
	for _, request := range []string{
		head("GET", "/v1/kv/a"), withBody("PUT", "/v1/kv/a%2Fb?ttl=1s", "abc", `If-Match: "1"`),
		"GET /v1/kv/a HTTP/1.1\r\nhOST:x:1\r\naccept:  application/json \t\r\nCONNECTION: Keep-Alive\r\nUser-agent:\r\n\r\n",
		withBody("POST", "/v1/batch?", "{}", "Content-Type: application/json", "Trivet-Guard: a", "Trivet-Guard: b"),
		"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
	} {
		f.Add([]byte(head("GET", "/v1/kv/before", "Accept: text/plain")), []byte(request))
	}
	for _, fields := range [][]string{nodeFetch, javaClient, telemetry} {
		f.Add([]byte(head("GET", "/v1/kv/before")), []byte(head("GET", "/v1/kv/a", fields...)))
	}
	f.Fuzz(func(t *testing.T, before, data []byte) {
		var h fastHead
		h.parse(before)
		n := h.parse(data)
		if n == 0 {
			return
		}
		all := bufio.NewReader(bytes.NewReader(data))
		r, err := http.ReadRequest(all)
		require.NoError(t, err, "%q", data)
		require.Equal(t, len(data)-n, all.Buffered())
		require.Equal(t, r.Method, h.method)
		require.Equal(t, r.RequestURI, h.target)
		require.Equal(t, r.URL.Path, h.url.Path)
		require.Equal(t, r.URL.RawQuery, h.url.RawQuery)
		require.Equal(t, r.Host, h.host)
		require.EqualValues(t, r.ContentLength, h.length)
		require.Empty(t, r.TransferEncoding)
		require.False(t, r.Close)
		require.Equal(t, "HTTP/1.1", r.Proto)
		r.Header.Del("Connection")
		require.Equal(t, r.Header, h.header)
	})
}
