package blackbox

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/testports"
	"trivet/trivettest"
)

// routed is an instance that serves with Route. Its responses report its ID, its ownership and the request.
type routed struct {
	*client.PoolMember
	server *http.Server
	url    string
	served atomic.Int64
	// hungUp counts the upgraded connections that have ended.
	hungUp atomic.Int64
	// breaks is how many more requests break off after they were served.
	breaks atomic.Int64
	// hangs, if set, makes a request hang until its caller is gone.
	hangs atomic.Pointer[chan struct{}]
	// delay, if set, is called once, with the next request, before Route sees it.
	delay atomic.Pointer[func()]
}

// unreadResponseBytes is more than the buffers of a connection hold.
const unreadResponseBytes = 8 << 20

var lastRoutedHost atomic.Uint32

func startRouted(t *testing.T, p *client.Pool) *routed {
	t.Helper()
	port := testports.Block(t)
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.%d:%d", 2+lastRoutedHost.Add(1)%250, port))
	if err != nil { // the system has no other loopback address
		l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	}
	require.NoError(t, err)
	in := &routed{url: "http://" + l.Addr().String()}
	in.PoolMember, err = p.Join(t.Context(), client.Instance{Address: l.Addr().String(), Linger: -1})
	require.NoError(t, err)
	route := in.Route(in.service(t), func(r *http.Request) string { return r.URL.Query().Get("key") })
	in.server = &http.Server{Handler: in.around(t, route)}
	in.server.Protocols = new(http.Protocols)
	in.server.Protocols.SetHTTP1(true)
	in.server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = in.server.Serve(l) }()
	t.Cleanup(func() { in.server.Close() })
	return in
}

// service returns the handler inside Route. A request's query selects its behavior.
func (in *routed) service(t *testing.T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("refuse") {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		if status, err := strconv.Atoi(r.URL.Query().Get("unread")); err == nil {
			w.WriteHeader(status)
			_, _ = w.Write(make([]byte, unreadResponseBytes))
			return
		}
		if r.URL.Query().Has("raw") { // responds without net/http, which would close the body, and then reads it
			conn, buffered, err := http.NewResponseController(w).Hijack()
			if assert.NoError(t, err) {
				defer conn.Close()
				fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
				n, err := io.Copy(io.Discard, buffered)
				fmt.Fprint(conn, n, err)
			}
			return
		}
		if r.URL.Query().Has("upgrade") {
			in.served.Add(1)
			conn, _, err := http.NewResponseController(w).Hijack()
			if assert.NoError(t, err) {
				defer conn.Close()
				fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.URL.Query().Get("upgrade"))
				_, _ = io.Copy(conn, conn)
				in.hungUp.Add(1)
			}
			return
		}
		if r.URL.Query().Has("echo") {
			w.Header()["Content-Type"] = nil
			w.Header().Add("Set-Cookie", "cart=1")
			w.Header().Set("Cache-Control", "private")
			sum := sha256.New()
			_, err := io.Copy(sum, r.Body)
			fmt.Fprintf(w, "%s %s %q %x %v %v", in.ID(), r.RequestURI, r.Header["Accept-Encoding"], sum.Sum(nil), err, r.Trailer)
			return
		}
		if r.URL.Query().Has("sum") {
			if status, err := strconv.Atoi(r.URL.Query().Get("early")); err == nil {
				rc := http.NewResponseController(w)
				_ = rc.EnableFullDuplex()
				if r.Header.Get("Expect") != "" {
					w.WriteHeader(http.StatusContinue)
				}
				if r.URL.Query().Has("length") {
					w.Header().Set("Content-Length", fmt.Sprint(len(in.ID())+1+2*sha256.Size))
				}
				w.WriteHeader(status)
				_ = rc.Flush()
			}
			sum := sha256.New()
			if _, err := io.Copy(sum, r.Body); err != nil {
				fmt.Fprint(w, err)
			}
			fmt.Fprintf(w, "%s %x", in.ID(), sum.Sum(nil))
			return
		}
		body, _ := io.ReadAll(r.Body)
		in.served.Add(1)
		if hangs := in.hangs.Load(); hangs != nil {
			close(*hangs)
			<-r.Context().Done()
			return
		}
		if in.breaks.Add(-1) >= 0 {
			panic(http.ErrAbortHandler)
		}
		if size, err := strconv.Atoi(r.URL.Query().Get("size")); err == nil {
			_, _ = w.Write(make([]byte, size))
			return
		}
		partition := -1
		if own := client.OwnershipOf(r.Context()); own != nil {
			partition = own.Partition()
		}
		fmt.Fprintf(w, "%s %d %d %s", in.ID(), partition, len(body), r.Header.Get("X-Forwarded-For")+r.Header.Get("X-Forwarded-Proto"))
	}
}

// around wraps route in typical middleware: limits, headers, a session and a prefix.
func (in *routed) around(t *testing.T, route http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if delay := in.delay.Swap(nil); delay != nil {
			(*delay)()
		}
		w.Header().Set("Access-Control-Allow-Origin", "*")
		w.Header().Set("Cache-Control", "no-store")
		if r.Header.Get("Cookie") == "" {
			r.Header.Set("Cookie", "session=new")
			w.Header().Add("Set-Cookie", "session=new")
		}
		if r.URL.Query().Has("encode") {
			w.Header().Set("Content-Encoding", "own")
		}
		if r.URL.Query().Has("gone") && r.Header.Get("Trivet-Routed") == "" {
			w = callerGone{w}
			defer func() { assert.Nil(t, recover()); in.hungUp.Add(1) }()
		}
		handler := http.MaxBytesHandler(route, 2<<20)
		if limit, err := strconv.ParseInt(r.URL.Query().Get("limit"), 10, 64); err == nil {
			handler = http.MaxBytesHandler(route, limit)
		}
		if strings.HasPrefix(r.URL.Path, "/api/") {
			handler = http.StripPrefix("/api", handler)
		}
		handler.ServeHTTP(w, r)
	}
}

// callerGone is a ResponseWriter whose connection is closed as it is hijacked.
type callerGone struct{ http.ResponseWriter }

func (w callerGone) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		err = conn.Close()
	}
	return conn, buffered, err
}

func (in *routed) post(t *testing.T, key, body string, header ...string) (status int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "POST", in.url+"/?key="+key, strings.NewReader(body))
	require.NoError(t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(b)
}

// twoRouted returns two instances, and a key that the second owns, as both know.
func twoRouted(t *testing.T) (one, two *routed, key string) {
	t.Helper()
	p := pool(t, open(t, trivettest.Start(t).Config()), client.PoolSettings{Partitions: 2, Settle: -1, TTL: 30 * time.Second})
	one, two = startRouted(t, p), startRouted(t, p)
	two.server.SetKeepAlivesEnabled(false) // so that its end is seen as a refused connection
	require.Eventually(t, func() bool {
		for _, key = range partitionKeys(2) {
			if _, text := one.post(t, key, "x"); strings.HasPrefix(text, two.ID()) {
				return true
			}
		}
		return false
	}, 20*time.Second, time.Millisecond)
	return one, two, key
}

// send writes a request with this first line and these headers to the instance.
func (in *routed) send(t *testing.T, line string, header ...string) (*http.Response, error) {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(in.url, "http://"))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\n%s\r\n\r\n", line, strings.Join(append(header, "Host: shop.test"), "\r\n"))
	require.NoError(t, err)
	return http.ReadResponse(bufio.NewReader(conn), nil)
}
