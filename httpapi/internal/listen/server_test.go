package listen

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/fair"
)

func isKey(target string) bool { return strings.HasPrefix(target, "/v1/kv/") }

// testHandler serves keys on the fast path.
type testHandler struct {
	w    *FastConn
	body func(*http.Request) string
}

func (testHandler) Route(target string) bool { return isKey(target) }

func (h testHandler) Serve(r *http.Request, _ bool) (time.Time, bool) {
	if r.ContentLength > 0 {
		_ = h.w.SetReadDeadline(time.Now().Add(h.w.srv.cfg.BodyTimeout))
	}
	body := h.body(r)
	h.w.WriteHead(http.StatusOK, []Field{{"Content-Length", strconv.Itoa(len(body))}}, time.Now())
	_, err := h.w.Write([]byte(body))
	return time.Now(), err == nil
}

// respondWith returns a Config whose fast path responds with the result of body.
func respondWith(body func(*http.Request) string) Config {
	return Config{NewFastHandler: func(w *FastConn) FastHandler { return testHandler{w, body} }}
}

// newServer fills in cfg. By default, a response names the path that served it: the fast path or net/http.
func newServer(cfg Config) *Server {
	if cfg.NewFastHandler == nil {
		cfg.NewFastHandler = respondWith(func(*http.Request) string { return "fast path" }).NewFastHandler
	}
	if cfg.HeaderTimeout == 0 {
		cfg.HeaderTimeout, cfg.IdleTimeout = time.Minute, 2*time.Minute
	}
	cfg.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		BeginResponse(r)
		fmt.Fprint(w, "net/http")
	})
	cfg.ErrorResponse = func(status int, _ string) (int, []Field, []byte) {
		return status, nil, fmt.Append(nil, "error ", status)
	}
	cfg.IsFast, cfg.IsShort, cfg.Dropped, cfg.Logger = isKey, isKey, func() {}, slog.New(slog.DiscardHandler)
	cfg.MaxConns, cfg.ConnBudget = 32768, fair.NewBudget("connections", 32768)
	cfg.BodyTimeout, cfg.ResponseTimeout = 30*time.Second, time.Minute
	return New(cfg)
}

// head is a request without a body.
func head(method, target string, lines ...string) string {
	return method + " " + target + " HTTP/1.1\r\nHost: x\r\n" + strings.Join(append(lines, "", ""), "\r\n")
}

func withBody(method, target, body string, lines ...string) string {
	return head(method, target, append(lines, "Content-Length: "+strconv.Itoa(len(body)))...) + body
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, time.Minute, time.Millisecond)
}

// testClient is the client's end of a connection.
type testClient struct {
	*net.TCPConn
	t  *testing.T
	in *bufio.Reader
}

func dial(t *testing.T, addr net.Addr) *testClient {
	t.Helper()
	nc, err := net.DialTCP("tcp", nil, addr.(*net.TCPAddr))
	require.NoError(t, err)
	t.Cleanup(func() { nc.Close() })
	require.NoError(t, nc.SetDeadline(time.Now().Add(time.Minute)))
	return &testClient{nc, t, bufio.NewReader(nc)}
}

// connect starts a server, and returns both ends of its only connection. first is sent before the
// connection is accepted.
func connect(t *testing.T, cfg Config, first string) (c *testClient, s *FastConn) {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	c = dial(t, port.Addr())
	c.send(first)
	srv, served := newServer(cfg), make(chan error, 1)
	go func() { served <- srv.Serve(port) }()
	t.Cleanup(func() {
		require.NoError(t, srv.Close())
		require.ErrorIs(t, <-served, http.ErrServerClosed)
	})
	eventually(t, func() bool { return srv.OnFastPath() == 1 })
	srv.fast.mu.Lock()
	defer srv.fast.mu.Unlock()
	for only := range srv.fast.all {
		s = only
	}
	return c, s
}

func (c *testClient) send(text string) {
	c.t.Helper()
	_, err := io.WriteString(c, text)
	require.NoError(c.t, err)
}

// receive returns the body of the next response.
func (c *testClient) receive() string {
	c.t.Helper()
	resp, err := http.ReadResponse(c.in, nil)
	require.NoError(c.t, err)
	body, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	return string(body)
}

func (c *testClient) get(target string) string {
	c.t.Helper()
	c.send(head("GET", target))
	return c.receive()
}

// returnToFastPath may need several requests, because net/http keeps one that arrives before it has become idle.
func (c *testClient) returnToFastPath() {
	c.t.Helper()
	for gets := 0; c.get("/v1/kv/a") != "fast path"; gets++ {
		require.Less(c.t, gets, 1000)
	}
}

func TestShutdownClosesAnIdleConnectionThatHasReturnedToTheFastPath(t *testing.T) {
	c, s := connect(t, Config{}, "")
	require.Equal(t, "net/http", c.get("/v1/leases"))
	c.returnToFastPath()
	require.NoError(t, s.srv.Shutdown(t.Context()))
	require.Zero(t, s.srv.Open())
}

func TestConnectionMovesToNetHTTPAndBack(t *testing.T) {
	c, s := connect(t, Config{}, "")
	require.Equal(t, "fast path", c.get("/v1/kv/a"))
	require.Equal(t, "net/http", c.get("/v1/leases"))
	c.returnToFastPath()
	require.Equal(t, "error 400", c.get("/bad path"))
	eventually(t, func() bool { return s.srv.Open() == 0 })
}

func TestShutdownServesTheFirstRequestOfAnAcceptedConnection(t *testing.T) {
	c, s := connect(t, Config{}, "")
	down := make(chan error, 1)
	go func() { down <- s.srv.Shutdown(t.Context()) }()
	eventually(t, s.srv.stopping)
	require.Equal(t, "fast path", c.get("/v1/kv/a"))
	require.NoError(t, <-down)
	require.Zero(t, s.srv.Open())
}

// Close must disconnect first, or the handler's error for its canceled context would reach some clients and not
// others.
func TestCloseDisconnectsClientsBeforeCancelingTheirRequests(t *testing.T) {
	server, client := net.Pipe()
	defer client.Close()
	require.NoError(t, server.SetWriteDeadline(time.Unix(1, 0)))
	srv := newServer(Config{})
	srv.connSlots <- struct{}{}
	var err error
	respond := func() { _, err = io.WriteString(server, "canceled") }
	srv.fast.all = map[*FastConn]struct{}{{conn: &Conn{Conn: server, srv: srv}, nc: pipeEnd{server}, cancel: respond}: {}}
	require.NoError(t, srv.Close())
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

type pipeEnd struct{ net.Conn }

func (p pipeEnd) CloseWrite() error { return p.Close() }

func TestShutdownAfterItsDeadlineIgnoresIdleConnections(t *testing.T) {
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		c, s := connect(t, Config{}, "")
		require.Equal(t, "fast path", c.get("/v1/kv/a"))
		eventually(t, func() bool { return s.state.Load() == fastIdle })
		require.NoError(t, s.srv.Shutdown(expired))
		require.Zero(t, s.srv.Open())
	}
}
