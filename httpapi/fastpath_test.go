package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// fast returns the number of connections on the fast path.
func (d *door) fast() int { return d.srv.conns.OnFastPath() }

// withoutFastPath makes net/http serve all connections.
func withoutFastPath(s *Server) {
	s.cfg.DisableFastPath = true
	s.conns = newListenServer(s)
}

// head is a request without a body.
func head(method, target string, lines ...string) string {
	return method + " " + target + " HTTP/1.1\r\nHost: x\r\n" + strings.Join(append(lines, "", ""), "\r\n")
}

func withBody(method, target, body string, lines ...string) string {
	return head(method, target, append(lines, "Content-Length: "+itoa(len(body)))...) + body
}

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

// The fast path and net/http return the same status, headers and body.
func TestFastPathMatchesNetHTTP(t *testing.T) {
	long := strings.Repeat("v", 100<<10)
	// stays: the fast path serves every request.
	for name, row := range map[string]struct {
		stays    bool
		requests []string
	}{
		"a key": {true, []string{
			withBody("PUT", "/v1/kv/a", "1"), head("GET", "/v1/kv/a"), head("GET", "/v1/kv/a", "Accept: application/json"),
			head("GET", "/v1/kv/a", `If-None-Match: "2"`), head("GET", "/v1/kv/a", `If-Match: "7"`),
			head("POST", "/v1/kv/n?add=5"), head("DELETE", "/v1/kv/a?prev=true"), head("GET", "/v1/kv/a")}},
		"fields once, then none, then others": {true, []string{
			withBody("PUT", "/v1/kv/a", "1", "Idempotency-Key: k"), withBody("PUT", "/v1/kv/a", "1", "Idempotency-Key: k"), withBody("PUT", "/v1/kv/a", "2"),
			withBody("PUT", "/v1/kv/a", "3", `If-Match: "2"`), head("GET", "/v1/kv/a")}},
		"names and values as they come": {true, []string{
			"GET /v1/kv/a HTTP/1.1\r\nhOST:x\r\naccept:  application/json \t\r\nCONNECTION: Keep-Alive\r\nUser-agent:\r\nAuthorization: Bearer t\r\n\r\n"}},
		"keys with escapes": {true, []string{
			withBody("PUT", "/v1/kv/a%2Fb%20c%25", "1"), head("GET", "/v1/kv/a/b%20c%25"), head("GET", "/v1/kv/a/b+c"), head("GET", "/v1/kv/%ff%00"),
			withBody("PUT", "/v1/kv//..//x", "1"), head("GET", "/v1/kv//..//x"), head("GET", "/v1/kv/")}},
		"queries": {true, []string{
			head("GET", "/v1/kv/a?consistency=stale"), head("GET", "/v1/kv/a?"), head("GET", "/v1/kv/a?nonsense=1"), head("GET", "/v1/kv/a?timeout=%zz"),
			head("GET", "/v1/kv/a?timeout=1s&timeout=1s"), head("GET", "/v1/kv?prefix=a?b"), head("GET", "/v1/kv?prefix=%2F")}},
		"documents": {true, []string{
			withBody("POST", "/v1/batch", `{"ops":[{"op":"put","key":"a","value":"1"},{"op":"get","key":"b"}]}`),
			withBody("POST", "/v1/batch", "", "Content-Type: application/x-protobuf"), withBody("POST", "/v1/batch", "{"),
			withBody("POST", "/v1/txn", `{"if":[],"then":[{"op":"get","key":"a"}],"else":[]}`), withBody("POST", "/v1/txn", "", "Content-Encoding: gzip"), head("GET", "/v1/txn")}},
		"long values and pages": {true, []string{
			withBody("PUT", "/v1/kv/a", long), withBody("PUT", "/v1/kv/b", long), head("GET", "/v1/kv/a"), head("GET", "/v1/kv"),
			head("GET", "/v1/kv", "Accept: application/x-ndjson"), head("GET", "/v1/kv?keys_only=true")}},
		"a body that nobody reads": {true, []string{
			withBody("GET", "/v1/kv/a", "body"), withBody("PUT", "/v1/kv/?x=1", long)}},
		"guards that contradict": {true, []string{
			withBody("PUT", "/v1/kv/a", "1", "Trivet-Guard: l;token=1", "Trivet-Guard: l;token=2"), withBody("PUT", "/v1/kv/a", "1", "Trivet-Session: 1;seq=1", "Idempotency-Key: k")}},

		"clients that say more": {true, []string{
			head("GET", "/v1/kv/a", nodeFetch...), head("GET", "/v1/kv/a", javaClient...), head("GET", "/v1/kv/a", telemetry...),
			withBody("PUT", "/v1/kv/a", "1", "Sec-Fetch-Site: cross-site"), head("GET", "/v1/kv/a")}},
		"probes":      {true, []string{head("GET", "/readyz"), head("GET", "/readyz?max_lag=x"), head("POST", "/readyz")}},
		"blank lines": {true, []string{"\r\n" + withBody("PUT", "/v1/kv/a", "1"), "\n\r\n" + head("GET", "/v1/kv/a")}},

		"another upgrade":        {false, []string{head("GET", "/v1/kv/a", "Connection: Upgrade, HTTP2-Settings", "Upgrade: websocket")}},
		"a name that is none":    {false, []string{head("GET", "/v1/kv/a", "X-\xff: 1")}},
		"head":                   {false, []string{head("GET", "/v1/kv/a"), head("HEAD", "/v1/kv/a"), head("GET", "/v1/kv/a")}},
		"another path":           {false, []string{head("GET", "/v1/kv/a"), head("GET", "/v1/leases"), head("GET", "/v1/kv/a")}},
		"no path":                {false, []string{head("GET", "/v1/kvs"), head("GET", "/v1/kv/a")}},
		"an escaped slash":       {false, []string{head("GET", "/v1/kv%2Fa")}},
		"another method":         {false, []string{head("TRACE", "/v1/kv/a"), head("GET", "/v1/kv/a")}},
		"http 1.0":               {false, []string{"GET /v1/kv/a HTTP/1.0\r\n\r\n"}},
		"the connection closes":  {false, []string{head("GET", "/v1/kv/a"), head("GET", "/v1/kv/a", "Connection: close")}},
		"chunks":                 {false, []string{head("PUT", "/v1/kv/a", "Transfer-Encoding: chunked") + "2\r\nab\r\n0\r\n\r\n", head("GET", "/v1/kv/a")}},
		"two lengths":            {false, []string{"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab"}},
		"a length and chunks":    {false, []string{"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"}},
		"a length that is none":  {false, []string{"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: +1\r\n\r\na"}},
		"no host":                {false, []string{"GET /v1/kv/a HTTP/1.1\r\n\r\n"}},
		"two hosts":              {false, []string{"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n"}},
		"a host that is none":    {false, []string{"GET /v1/kv/a HTTP/1.1\r\nHost: x y\r\n\r\n"}},
		"a folded field":         {false, []string{"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nAccept: a\r\n b\r\n\r\n"}},
		"a space behind a name":  {false, []string{"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length : 1\r\n\r\na"}},
		"a bare line feed":       {false, []string{"GET /v1/kv/a HTTP/1.1\nHost: x\n\n"}},
		"a web page":             {false, []string{withBody("PUT", "/v1/kv/a", "1", "Origin: http://elsewhere"), head("GET", "/v1/kv/a")}},
		"a field unknown here":   {false, []string{head("GET", "/v1/kv/a", "Expect: 100-continue")}},
		"a fragment":             {false, []string{head("GET", "/v1/kv/a#b")}},
		"an escape that is none": {false, []string{head("GET", "/v1/kv/a%zz")}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, plain := newSoloNode(), newSoloNode()
			node.put(t, "first", "")
			plain.put(t, "first", "")
			cfg := Config{MaxHeldBytes: 64 << 20, MaxDocumentBytes: 1 << 20}
			fast, netHTTP := openDoor(t, node, cfg), openDoor(t, plain, cfg, withoutFastPath)
			a, b := fast.dial(), netHTTP.dial()
			stayed := true
			for i, request := range row.requests {
				a.send(request)
				b.send(request)
				method, _, _ := strings.Cut(request, " ")
				got, want := a.receive(method), b.receive(method)
				require.Equal(t, want.header["Date"] == nil, got.header["Date"] == nil)
				if date := got.header.Get("Date"); date != "" {
					_, err := http.ParseTime(date)
					require.NoError(t, err)
				}
				got.header.Del("Date")
				want.header.Del("Date")
				require.Equal(t, want, got, "request %d", i)
				stayed = stayed && fast.fast() == 1
			}
			require.Equal(t, row.stays, stayed)
			require.Zero(t, netHTTP.fast())
			// Requests that are pipelined in one write all get responses.
			c := fast.dial()
			c.send(strings.Join(row.requests, ""))
			for i, request := range row.requests {
				method, _, _ := strings.Cut(request, " ")
				resp, err := http.ReadResponse(c.in, &http.Request{Method: method})
				require.NoError(t, err, "request %d", i)
				c.read(method, resp)
				if resp.Close {
					break
				}
			}
		})
	}
}

// A late body is awaited for up to BodyTimeout, even if the handler does not read it.
func TestFastPathWaitsForALateBody(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	c := d.dial()
	for _, target := range []string{"/v1/kv/a", "/v1/kv/a?nonsense=1", "/v1/kv/a"} {
		c.send(head("PUT", target, "Content-Length: 4") + "ab")
		require.Eventually(t, func() bool { return d.srv.inFlight.Used() == 1 || strings.Contains(target, "?") }, waitAtMost, waitStep)
		c.send("cd")
		r := c.receive("PUT")
		require.Equal(t, strings.Contains(target, "?"), r.status == 400, r.body)
	}
	c.send(head("GET", "/v1/kv/a"))
	require.Equal(t, "abcd", c.receive("GET").body)
	require.Equal(t, 1, d.fast())

	// With Connection: close, the rest of the body is not awaited.
	d.srv.leaving.Store(true)
	c.send(head("PUT", "/v1/kv/a?nonsense=1", "Content-Length: 4") + "ab")
	c.receive("PUT").requireProblem(t, trivetpb.Code_BAD_REQUEST)

	hasty := openDoor(t, newSoloNode(), Config{BodyTimeout: 10 * time.Millisecond})
	for _, target := range []string{"/v1/kv/a", "/v1/kv/a?nonsense=1"} {
		c := hasty.dial()
		c.send(head("PUT", target, "Content-Length: 4") + "ab")
		resp, err := http.ReadResponse(c.in, nil)
		require.NoError(t, err)
		require.True(t, resp.Close)
		c.read("PUT", resp).requireProblem(t, trivetpb.Code_BAD_REQUEST)
		c.requireClosed()
	}
	require.Eventually(t, func() bool { return hasty.srv.conns.Open() == 0 }, waitAtMost, waitStep)
}

// Shutdown closes idle connections, closes busy ones after their responses, and respects its deadline.
func TestFastPathShutdownWaitsForRequestsInFlightUntilItsDeadline(t *testing.T) {
	node, entered, leave := gatedNode()
	d := openDoor(t, node, Config{})
	waits, busy := d.dial(), d.dial()
	waits.send(withBody("PUT", "/v1/kv/a", "1"))
	require.Equal(t, 201, waits.receive("PUT").status)
	busy.send(head("GET", "/v1/kv/a"))
	<-entered
	require.Equal(t, 2, d.fast())
	short, cancel := context.WithCancel(t.Context())
	cancel()
	down := make(chan error, 1)
	go func() { down <- d.srv.Shutdown(t.Context()) }()
	waits.requireClosed()
	require.Eventually(t, func() bool { return d.fast() == 1 }, waitAtMost, waitStep)
	close(leave)
	r := busy.receive("GET")
	require.Equal(t, "1", r.body)
	busy.requireClosed()
	require.NoError(t, <-down)
	require.Zero(t, d.srv.conns.Open())

	node, entered, leave = gatedNode()
	d = openDoor(t, node, Config{})
	busy = d.dial()
	busy.send(head("GET", "/v1/kv/a"))
	<-entered
	require.ErrorIs(t, d.srv.Shutdown(short), context.Canceled)
	busy.requireClosed()
	close(leave)
}

// A leaving member closes each connection after its next response.
func TestFastPathClosesConnectionsAfterAResponseWhileLeaving(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	c := d.dial()
	for _, leaving := range []bool{false, true} {
		d.srv.leaving.Store(leaving)
		c.send(head("GET", "/v1/kv/a"))
		resp, err := http.ReadResponse(c.in, nil)
		require.NoError(t, err)
		c.read("GET", resp)
		require.Equal(t, leaving, resp.Close)
	}
	c.requireClosed()
}

// A connection accepted just before shutdown still gets a response.
func TestFastPathShutdownRespondsToTheFirstRequestOfANewConn(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	c, silent := d.dial(), d.dial()
	require.Eventually(t, func() bool { return d.fast() == 2 }, waitAtMost, waitStep)
	down := make(chan error, 1)
	go func() { down <- d.srv.Shutdown(t.Context()) }()
	require.Eventually(t, d.srv.draining.Load, waitAtMost, waitStep)
	c.send(head("GET", "/v1/kv/a"))
	c.receive("GET").requireProblem(t, trivetpb.Code_DRAINING)
	c.requireClosed()
	silent.requireClosed()
	require.NoError(t, <-down)
}

// A panic after the headers cuts the connection, so that the response does not look complete.
func TestFastPathPanicNeverLooksLikeACompleteResponse(t *testing.T) {
	node := newSoloNode()
	for i := range 20 {
		node.put(t, fmt.Sprintf("k%02d", i), strings.Repeat("v", encode.SpillBytes/10))
	}
	d := openDoor(t, node, Config{})
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) { panic("a defect") }
	c := d.dial()
	for range 2 {
		c.send(head("GET", "/v1/kv/a"))
		c.receive("GET").requireProblem(t, trivetpb.Code_INTERNAL)
	}
	require.Contains(t, d.log.String(), "a defect")

	node.onRead = nil
	rs := *d.srv.router.findFast("/v1/kv")
	rs.methods = map[string]method{http.MethodGet: {handle: func(c *call) *trivetpb.Problem {
		doc := c.newDocument(media.JSON)
		doc.Buf.B = append(doc.Buf.B, strings.Repeat(" ", encode.SpillBytes)...)
		doc.Spill()
		panic("another defect")
	}}}
	d = openDoor(t, node, Config{}, func(s *Server) {
		s.metrics.http.setResources([]*resource{&rs})
		s.router = newRouter([]*resource{&rs})
	})
	c = d.dial()
	c.send(head("GET", "/v1/kv"))
	resp, err := http.ReadResponse(c.in, nil)
	require.NoError(t, err)
	n, err := io.Copy(io.Discard, resp.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.EqualValues(t, encode.SpillBytes, n)
	require.Contains(t, d.log.String(), "another defect")
}

// BenchmarkFastPathGet is a get over a connection, by this server and by net/http's.
func BenchmarkFastPathGet(b *testing.B) {
	for name, disabled := range map[string]bool{"fast": false, "net-http": true} {
		b.Run(name, func(b *testing.B) {
			node := newSoloNode()
			node.put(b, "a", strings.Repeat("v", 256))
			d := openDoor(b, node, Config{DisableFastPath: disabled}, func(s *Server) { s.node = quickNode{soloNode: node} })
			nc, err := net.Dial("tcp", d.addr)
			require.NoError(b, err)
			defer nc.Close()
			request, readBuffer := []byte(head("GET", "/v1/kv/a")), make([]byte, 4096)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := nc.Write(request); err != nil {
					b.Fatal(err)
				}
				if _, err := nc.Read(readBuffer); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkClients is a get as ordinary clients send it.
func BenchmarkClients(b *testing.B) {
	for name, fields := range map[string][]string{
		"node": nodeFetch, "java": javaClient, "telemetry": telemetry, "curl": {"User-Agent: curl/8.5.0", "Accept: */*"},
	} {
		b.Run(name, func(b *testing.B) {
			node := newSoloNode()
			node.put(b, "a", strings.Repeat("v", 256))
			d := openDoor(b, node, Config{}, func(s *Server) { s.node = quickNode{soloNode: node} })
			nc, err := net.Dial("tcp", d.addr)
			require.NoError(b, err)
			defer nc.Close()
			request, readBuffer := []byte(head("GET", "/v1/kv/a", fields...)), make([]byte, 4096)
			span := bytes.Index(request, []byte("-b7ad")) + 1
			for b.Loop() {
				if span > 0 { // each request has its own
					request[span] = 'a' + (request[span]+1)%6
				}
				if _, err := nc.Write(request); err != nil {
					b.Fatal(err)
				}
				if _, err := nc.Read(readBuffer); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestDisableFastPathRoutesRequestsThroughNetHTTP(t *testing.T) {
	server, _ := withTLS(t)
	for _, disabled := range []bool{false, true} {
		node, viaNetHTTP := newSoloNode(), make(chan bool, 1)
		node.onPropose = func(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
			viaNetHTTP <- ctx.Value(http.ServerContextKey) != nil
			return node.apply(commands, nil)
		}
		require.Equal(t, http.StatusCreated, openDoor(t, node, Config{DisableFastPath: disabled}).do("PUT", "/v1/kv/k", "v").status)
		require.Equal(t, disabled, <-viaNetHTTP)
		secured := openDoor(t, node, Config{DisableFastPath: disabled, TLS: server})
		require.Equal(t, http.StatusUpgradeRequired, secured.do("GET", "/v1/kv/k", "").status)
	}
}
