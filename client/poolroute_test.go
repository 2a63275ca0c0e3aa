package client_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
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

func TestRouteServesNoRequestWithAKeyWhileItHasNoOwner(t *testing.T) {
	p := pool(t, open(t, trivettest.Start(t, trivettest.Nodes(1)).Config()), client.PoolSettings{Partitions: 1, Settle: -1})
	in := startRouted(t, p)
	status, _ := in.post(t, "a", "x")
	require.Equal(t, http.StatusOK, status)
	require.NoError(t, in.Leave(t.Context()))
	for _, header := range [][]string{nil, {"Trivet-Routed", "1"}, {"Trivet-Owner", "p/0=1"}} {
		status, _ = in.post(t, "a", "x", header...)
		require.Contains(t, []int{http.StatusServiceUnavailable, http.StatusMisdirectedRequest}, status, header)
	}
	require.EqualValues(t, 1, in.served.Load())
	status, _ = in.post(t, "", "x")
	require.Equal(t, http.StatusOK, status)
}

func TestRouteForwardsRequestsToThePartitionOwner(t *testing.T) {
	cluster := trivettest.Start(t)
	c := open(t, cluster.Config())
	p := pool(t, c, client.PoolSettings{Partitions: 8, Settle: -1, TTL: 30 * time.Second})
	one := startRouted(t, p)
	two := startRouted(t, p)
	keys := partitionKeys(8)
	require.Eventually(t, func() bool {
		info, err := p.Describe(t.Context())
		return err == nil && info.Instances[0].Owned == 4 && info.Releasing == 0
	}, 20*time.Second, time.Millisecond)

	_, text := one.post(t, "", "x")
	require.Equal(t, one.ID()+" -1 1 ", text, "a request without a key is anybody's")
	large := strings.Repeat("x", 1<<20)
	byOwner := map[string]int{}
	for partition, key := range keys {
		var owners []string
		for _, in := range []*routed{one, two} {
			status, text := in.post(t, key, large)
			require.Equal(t, http.StatusOK, status, text)
			fields := strings.Fields(text)
			require.Equal(t, fmt.Sprint(partition, " ", len(large)), strings.Join(fields[1:3], " "))
			require.Equal(t, fields[0] != in.ID(), len(fields) == 4, "it says for whom it was forwarded")
			owners = append(owners, fields[0])
		}
		require.Equal(t, owners[0], owners[1])
		byOwner[owners[0]]++
	}
	require.Equal(t, map[string]int{one.ID(): 4, two.ID(): 4}, byOwner)

	// A short request that was already forwarded is not forwarded again.
	var theirs string
	for _, key := range keys {
		if _, ok := one.Owner(canceled(), key); !ok {
			theirs = key
		}
	}
	owner, err := p.Owner(t.Context(), theirs)
	require.NoError(t, err)
	status, _ := one.post(t, theirs, "x", "Trivet-Routed", fmt.Sprint(owner.Token))
	require.Equal(t, http.StatusMisdirectedRequest, status)

	// If the connection to an owner breaks, the request is resent only if that is safe.
	served := two.served.Load()
	two.breaks.Store(2)
	status, _ = one.post(t, theirs, "x", "Idempotency-Key", "k")
	require.Equal(t, http.StatusOK, status)
	require.EqualValues(t, 3, two.served.Load()-served)
	two.breaks.Store(1)
	status, _ = one.post(t, theirs, "x")
	require.Equal(t, http.StatusBadGateway, status)
	two.breaks.Store(0)

	_, text = one.post(t, theirs, "x", "X-Forwarded-Proto", "https")
	require.True(t, strings.HasSuffix(text, "https"), "what the balancer said of the caller stays: %s", text)

	// A slowly read response arrives completely, even if the partition moves meanwhile.
	const size = 8 << 20
	resp, err := http.Get(fmt.Sprint(one.url, "/?key=", theirs, "&size=", size))
	require.NoError(t, err)
	require.NoError(t, p.Remove(t.Context(), two.ID()))
	require.Eventually(t, func() bool {
		now, err := p.Owner(t.Context(), theirs)
		return err == nil && now.Token != owner.Token
	}, 20*time.Second, time.Millisecond)
	n, err := io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	require.NoError(t, err)
	require.EqualValues(t, size, n)
	balanced := func() bool {
		info, err := p.Describe(t.Context())
		return err == nil && len(info.Instances) == 2 && info.Instances[0].Owned == 4 && info.Releasing == 0
	}
	require.Eventually(t, balanced, 20*time.Second, time.Millisecond, "it is back, as it lives")
	for _, key := range keys {
		if _, ok := one.Owner(canceled(), key); !ok {
			theirs = key
		}
	}

	// An owner hangs until it has lost the partition.
	hangs := make(chan struct{})
	two.hangs.Store(&hangs)
	statuses := make(chan int, 1)
	go func() {
		status, _ := one.post(t, theirs, "x", "Idempotency-Key", "k")
		statuses <- status
	}()
	<-hangs
	two.hangs.Store(nil)
	require.NoError(t, p.Remove(t.Context(), two.ID()))
	require.Equal(t, http.StatusOK, <-statuses)
	require.Eventually(t, balanced, 20*time.Second, time.Millisecond)

	// No request fails while an instance leaves under load.
	var stop atomic.Bool
	var wg sync.WaitGroup
	responded := make(chan struct{}, 1)
	for w := range 4 {
		wg.Go(func() {
			for i := w; !stop.Load(); i++ {
				resp, err := http.Post(one.url+"/?key="+keys[i%8], "text/plain", bytes.NewReader([]byte("x")))
				if err != nil {
					t.Error(err)
					return
				}
				body, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					t.Errorf("status %d: %s", resp.StatusCode, body)
				}
				select {
				case responded <- struct{}{}:
				default:
				}
			}
		})
	}
	<-responded
	require.NoError(t, two.Drain(t.Context()))
	require.NoError(t, two.server.Shutdown(context.Background()))
	require.NoError(t, two.Leave(t.Context()))
	for range 20 {
		<-responded
	}
	stop.Store(true)
	wg.Wait()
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

func TestStreamedBodyReachesTheNewOwnerAfterAHandover(t *testing.T) {
	longtest.Skip(t)
	body := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	// In each of these cases, the partition moves while a request is in transit to the owner.
	for name, move := range map[string]func(t *testing.T, owner *routed){
		"the owner drains": func(t *testing.T, owner *routed) {
			drain := func() { assert.NoError(t, owner.Drain(t.Context())) }
			owner.delay.Store(&drain)
		},
		"the owner is dead": func(t *testing.T, owner *routed) {
			require.NoError(t, owner.server.Close())
			drained := make(chan struct{})
			t.Cleanup(func() { <-drained })
			go func() {
				defer close(drained)
				_ = owner.Drain(t.Context())
			}()
		},
	} {
		for length, reader := range map[string]func() io.Reader{
			"with a length": func() io.Reader { return bytes.NewReader(body) },
			"in chunks":     func() io.Reader { return io.MultiReader(bytes.NewReader(body)) },
		} {
			t.Run(name+", "+length, func(t *testing.T) {
				one, two, key := twoRouted(t)
				requireServedBy := func(owner *routed) {
					t.Helper()
					resp, err := http.Post(one.url+"/?sum&key="+key, "text/plain", reader())
					require.NoError(t, err)
					defer resp.Body.Close()
					text, err := io.ReadAll(resp.Body)
					require.NoError(t, err)
					require.Equal(t, fmt.Sprintf("%s %x", owner.ID(), sha256.Sum256(body)), string(text))
				}
				requireServedBy(two)
				move(t, two)
				requireServedBy(one)
			})
		}
	}
}

func TestForwardingPreservesRequestAndResponse(t *testing.T) {
	one, two, key := twoRouted(t)
	long := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(long)
	// net/url cannot parse the last two parameters, but a handler may.
	query := "key=" + key + "&echo&c=1;d=2&e=100%"
	for protocol, allow := range map[string]func(*http.Protocols, bool){
		"HTTP/1": (*http.Protocols).SetHTTP1,
		"HTTP/2": (*http.Protocols).SetUnencryptedHTTP2,
	} {
		transport := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
		defer transport.CloseIdleConnections()
		allow(transport.Protocols, true)
		for _, c := range []struct {
			path   string
			size   int
			length int64
		}{
			{"/api/a%2Fb", 1, -1},
			{"/a%2Fb|c", 1, 1},
			{"//a", len(long), -1},
			{"/", len(long), int64(len(long))},
		} {
			ask := func(in *routed) (http.Header, string) {
				req, err := http.NewRequestWithContext(t.Context(), "POST", in.url+"/?"+query, bytes.NewReader(long[:c.size]))
				require.NoError(t, err)
				if req.URL.Path = c.path; !strings.HasPrefix(c.path, "//") {
					req.URL.Opaque = c.path
				}
				req.ContentLength, req.Trailer = c.length, http.Header{"Checksum": {"1234"}}
				resp, err := transport.RoundTrip(req)
				require.NoError(t, err)
				defer resp.Body.Close()
				text, err := io.ReadAll(resp.Body)
				require.NoError(t, err)
				resp.Header.Del("Date")
				return resp.Header, string(text)
			}
			wantHeader, want := ask(two)
			require.Contains(t, want, fmt.Sprintf("%s %s?%s [] %x <nil>", two.ID(), c.path, query, sha256.Sum256(long[:c.size])))
			header, text := ask(one)
			assert.Equal(t, want, text, "%s, %v", protocol, c)
			assert.Equal(t, wantHeader, header, "%s, %v", protocol, c)
		}
	}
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

func TestForwardedResponseEncodedTwiceListsBothContentEncodings(t *testing.T) {
	one, _, key := twoRouted(t)
	resp, err := one.send(t, "GET /?encode&key="+key)
	require.NoError(t, err)
	require.Equal(t, []string{"own", "own"}, resp.Header["Content-Encoding"])
}

func TestHTTPUpgradeIsForwardedOnce(t *testing.T) {
	one, two, key := twoRouted(t)
	served := two.served.Load()
	upgrade := func(mode string) *http.Response {
		req, err := http.NewRequestWithContext(t.Context(), "GET", one.url+"/?upgrade="+mode+"&key="+key, nil)
		require.NoError(t, err)
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		return resp
	}
	resp := upgrade("echo")
	require.Equal(t, http.StatusSwitchingProtocols, resp.StatusCode)
	_, err := io.WriteString(resp.Body.(io.Writer), "x")
	require.NoError(t, err)
	back, err := io.ReadAll(io.LimitReader(resp.Body, 1))
	require.NoError(t, err)
	require.Equal(t, "x", string(back))
	resp.Body.Close()

	resp = upgrade("another")
	resp.Body.Close()
	require.Equal(t, http.StatusBadGateway, resp.StatusCode)
	require.EqualValues(t, 2, two.served.Load()-served)

	resp, err = one.send(t, "GET /?upgrade=echo&key="+key, "Connection: Upgrade", "Upgrade: é")
	require.NoError(t, err)
	require.Equal(t, http.StatusBadRequest, resp.StatusCode)

	_, err = one.send(t, "GET /?gone&upgrade=echo&key="+key, "Connection: Upgrade", "Upgrade: echo")
	require.Error(t, err)
	require.Eventually(t, func() bool { return one.hungUp.Load() == 1 && two.hungUp.Load() == 3 }, 20*time.Second, time.Millisecond)
}

// A caller that sends Expect gets one "100 Continue", and only if the owner wants the body.
func TestPartitionOwnerDecidesWhetherToSend100Continue(t *testing.T) {
	client.WaitForContinue(t, time.Hour)
	one, _, key := twoRouted(t)
	for _, c := range []struct {
		name, query string
		length      int64
		want        []int
	}{
		{"short", "sum", 1, []int{100, 200}},
		{"long", "sum", 1 << 20, []int{100, 200}},
		{"long, refused", "refuse", 1 << 20, []int{413}},
		{"in chunks, refused", "refuse", -1, []int{413}},
	} {
		var got []int
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
			got = append(got, status)
			return nil
		}})
		req, err := http.NewRequestWithContext(ctx, "POST", one.url+"/?"+c.query+"&key="+key, bytes.NewReader(make([]byte, max(c.length, 1))))
		require.NoError(t, err)
		req.ContentLength = c.length
		req.Header.Set("Expect", "100-continue")
		resp, err := (&http.Transport{ExpectContinueTimeout: time.Minute, DisableKeepAlives: true}).RoundTrip(req)
		require.NoError(t, err, c.name)
		resp.Body.Close()
		require.Equal(t, c.want, append(got, resp.StatusCode), c.name)
	}
}

func TestPartitionOwnerMayRespondBeforeReadingAForwardedBody(t *testing.T) {
	one, two, key := twoRouted(t)
	body := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	for _, c := range []struct {
		name, query string
		// asks makes the caller send "Expect: 100-continue" without waiting. The first instance holds its body
		// for this long. Such a caller cannot wait for the response to start: net/http does not start it during
		// a read of the body.
		asks time.Duration
	}{
		{"success", "early=200", 0},
		{"success with a length", "early=200&length", 0},
		{"success to a caller that asks", "early=200", time.Hour},
		{"refusal", "early=409", 0},
		{"refusal to a caller that asks", "early=409", time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			client.WaitForContinue(t, c.asks)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			// The last bytes are sent after the response has started.
			rest, sendRest := io.Pipe()
			context.AfterFunc(ctx, func() { rest.Close() })
			finish := sync.OnceFunc(func() {
				_, _ = sendRest.Write(body[len(body)-1000:])
				sendRest.Close()
			})
			req, err := http.NewRequestWithContext(ctx, "POST", one.url+"/?sum&"+c.query+"&key="+key, io.MultiReader(bytes.NewReader(body[:len(body)-1000]), rest))
			require.NoError(t, err)
			if c.asks > 0 {
				req.Header["expect"] = []string{"100-continue"}
				go finish()
			}
			resp, err := (&http.Transport{}).RoundTrip(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			finish()
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("%s %x", two.ID(), sha256.Sum256(body)), string(text))
		})
	}
}

// offerBody posts a large body with "Expect: 100-continue". It returns the response and how many bytes were sent.
func offerBody(t *testing.T, url string) (resp *http.Response, sent func() int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	body := &countingReader{Reader: bytes.NewReader(make([]byte, 1<<20))}
	req, err := http.NewRequestWithContext(ctx, "POST", url, body)
	require.NoError(t, err)
	req.ContentLength = 1 << 20
	req.Header.Set("Expect", "100-continue")
	resp, err = (&http.Transport{ExpectContinueTimeout: time.Hour}).RoundTrip(req)
	require.NoError(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	return resp, body.n.Load
}

type countingReader struct {
	io.Reader
	n atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n.Add(int64(n))
	return n, err
}

func TestResponseIsRelayedWholeIfTheOwnerDeclinesTheBody(t *testing.T) {
	one, _, key := twoRouted(t)
	client.WaitForContinue(t, time.Hour)
	for _, status := range []int{http.StatusOK, http.StatusConflict} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			resp, sent := offerBody(t, fmt.Sprint(one.url, "/?unread=", status, "&key=", key))
			require.Equal(t, status, resp.StatusCode)
			n, err := io.Copy(io.Discard, resp.Body)
			require.NoError(t, err)
			require.EqualValues(t, unreadResponseBytes, n)
			require.Zero(t, sent())
		})
	}
}

func TestOwnerDoesNotWaitForABodyThatItDeclined(t *testing.T) {
	one, _, key := twoRouted(t)
	client.WaitForContinue(t, time.Hour)
	resp, _ := offerBody(t, one.url+"/?raw&key="+key)
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, "0 <nil>", string(text))
}

func TestForwardingAnOversizedBodyReturns413(t *testing.T) {
	one, _, key := twoRouted(t)
	status, text := one.post(t, key, strings.Repeat("x", 2<<20+1))
	require.Equal(t, http.StatusRequestEntityTooLarge, status, text)
	status, text = one.post(t, key+"&limit=1", "xx")
	require.Equal(t, http.StatusRequestEntityTooLarge, status, text)
}

func TestForwardedRequestWithAStreamedBodyIsNotRetried(t *testing.T) {
	one, two, key := twoRouted(t)
	served := two.served.Load()
	two.breaks.Store(1)
	status, _ := one.post(t, key, strings.Repeat("x", 1<<20), "Idempotency-Key", "k")
	require.Equal(t, http.StatusBadGateway, status)
	require.EqualValues(t, 1, two.served.Load()-served)
}
