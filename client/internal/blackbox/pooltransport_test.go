package blackbox

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// pipeNetwork connects a PoolTransport to HTTP servers in memory, so that tests run in virtual time.
type pipeNetwork struct {
	t        *testing.T
	services sync.Map // of *pipeService, by address
}

// pipeService is an instance. It responds with its ID, the Trivet-Owner header and the body.
type pipeService struct {
	*client.PoolMember
	server   *http.Server
	conns    chan net.Conn
	closed   chan struct{}
	received atomic.Int64
	// sick makes /busy and /hang fail.
	sick atomic.Bool
	// proceed ends one request to /slow.
	proceed chan struct{}
}

func (s *pipeService) Addr() net.Addr { return &net.TCPAddr{} }
func (s *pipeService) Close() error   { close(s.closed); return nil }

func (s *pipeService) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *pipeService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.received.Add(1)
	switch r.URL.Path {
	case "/crash":
		s.server.Close()
	case "/busy", "/hang":
		if s.sick.Load() {
			if w.WriteHeader(http.StatusServiceUnavailable); r.URL.Path == "/hang" {
				<-r.Context().Done()
			}
		}
	case "/redirect":
		http.Redirect(w, r, r.URL.Query().Get("to"), http.StatusFound)
	case "/upgrade":
		w.Header()["Connection"], w.Header()["Upgrade"] = []string{"Upgrade"}, []string{"echo"}
		w.WriteHeader(http.StatusSwitchingProtocols)
	case "/abort":
		panic(http.ErrAbortHandler)
	case "/slow":
		select {
		case <-s.proceed:
		case <-r.Context().Done():
		}
	}
	fmt.Fprintf(w, "%s %s %s", s.ID(), r.Header.Get("Trivet-Owner"), body)
}

func (n *pipeNetwork) start(p *client.Pool, number int, in client.Instance) *pipeService {
	s := &pipeService{conns: make(chan net.Conn), closed: make(chan struct{}), proceed: make(chan struct{})}
	in.ID, in.Address, in.Linger = fmt.Sprint("i", number), fmt.Sprintf("127.0.0.%d:80", number+1), -1
	n.services.Store(in.Address, s) // requests can arrive before Join returns
	var err error
	s.PoolMember, err = p.Join(n.t.Context(), in)
	require.NoError(n.t, err)
	s.server = &http.Server{Handler: s}
	go s.server.Serve(s)
	n.t.Cleanup(func() { s.server.Close() })
	time.Sleep(2 * time.Second) // virtual: the pool settles
	return s
}

func (n *pipeNetwork) dial(_ context.Context, _, address string) (net.Conn, error) {
	found, _ := n.services.Load(address)
	s := found.(*pipeService)
	near, far := net.Pipe()
	select {
	case s.conns <- far:
		return near, nil
	case <-s.closed:
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
}

type poolCaller struct{ *http.Client }

func (n *pipeNetwork) caller(p *client.Pool, zone string) poolCaller {
	base := &http.Transport{DialContext: n.dial}
	transport := p.Transport(client.TransportOptions{Zone: zone, Base: base, Key: func(r *http.Request) string { return r.URL.Query().Get("key") }})
	n.t.Cleanup(func() {
		_ = transport.Close()
		base.CloseIdleConnections()
	})
	return poolCaller{&http.Client{Transport: transport}}
}

// call returns the response body, or the error's text.
func (c poolCaller) call(method, path string, body io.Reader) string {
	r, _ := http.NewRequest(method, "http://b"+path, body)
	r.Header.Set("Trivet-Owner", "forged")
	resp, err := c.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return strings.TrimSpace(string(text))
}

// begin sends a GET request in the background, and returns once it blocks.
func (c poolCaller) begin(path string) <-chan string {
	result := make(chan string, 1)
	go func() { result <- c.call("GET", path, nil) }()
	time.Sleep(100 * time.Millisecond) // virtual time
	return result
}

// spread counts the responses to 200 requests.
func (c poolCaller) spread() map[string]int {
	counts := map[string]int{}
	for range 200 {
		counts[c.call("GET", "/", nil)]++
	}
	return counts
}

func withNetwork(t *testing.T, s client.PoolSettings, f func(*testing.T, *trivettest.Cluster, *client.Pool, *pipeNetwork)) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		f(t, cluster, pool(t, open(t, cluster.Config()), s), &pipeNetwork{t: t})
	}, trivettest.Nodes(1))
}

func TestTransportPrefersIdleInstancesInItsZone(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		anywhere, west := n.caller(p, ""), n.caller(p, "west")
		early := anywhere.begin("/slow") // it waits for the first instance
		one := n.start(p, 1, client.Instance{Zone: "east"})
		two := n.start(p, 2, client.Instance{Zone: "west", Weight: 9})
		require.Equal(t, map[string]int{"i2": 200}, anywhere.spread(), "i1 has a request in flight")
		one.proceed <- struct{}{}
		require.Equal(t, "i1", <-early)
		counts := anywhere.spread()
		require.Len(t, counts, 2)
		require.Greater(t, counts["i2"], 2*counts["i1"])

		require.Equal(t, map[string]int{"i2": 200}, west.spread())
		two.server.Close()
		synctest.Wait()
		require.Equal(t, "i1  once", west.call("POST", "/", io.MultiReader(strings.NewReader("once"))), "an unsent body is retried")
		require.Equal(t, map[string]int{"i1": 200}, west.spread())
	})
}

func TestTransportRetriesOnlyIdempotentRequests(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		one, c := n.start(p, 1, client.Instance{}), n.caller(p, "")
		for _, tt := range []struct {
			method, key string
			body        io.Reader
			attempts    int64
		}{
			{"POST", "", strings.NewReader("x"), 1},
			{"POST", "k", strings.NewReader("x"), 3},
			{"POST", "k", io.MultiReader(strings.NewReader("x")), 1},
			{"GET", "", nil, 3},
		} {
			r, _ := http.NewRequest(tt.method, "http://b/abort", tt.body)
			if tt.key != "" {
				r.Header.Set("Idempotency-Key", tt.key)
			}
			_, err := c.Do(r)
			require.ErrorContains(t, err, "instance 127.0.0.2:80 of pool b")
			require.Equal(t, tt.attempts, one.received.Swap(0), "%+v", tt)
		}
	})
}

// The write of a request in flight must still pass its guard, so the partition waits for it, and new
// requests wait for the partition.
func TestTransportLosesNoRequestInAHandover(t *testing.T) {
	withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		one, two := n.start(p, 1, client.Instance{AwaitFollowers: true}), n.start(p, 2, client.Instance{})
		c := n.caller(p, "")
		owner := func() string {
			o, err := p.Owner(t.Context(), "k")
			require.NoError(t, err)
			return fmt.Sprintf("%s b/0=%d", o.Instance, o.Token)
		}
		first, slow := owner(), c.begin("/slow?key=k")
		drained := make(chan error, 1)
		go func() { drained <- one.Drain(t.Context()) }()
		time.Sleep(time.Second) // virtual time
		held := c.begin("/?key=k")
		time.Sleep(6 * time.Second) // virtual time
		require.Equal(t, first, owner())
		require.Empty(t, held)
		one.proceed <- struct{}{}
		require.Equal(t, first, <-slow)
		require.NoError(t, <-drained)
		require.Equal(t, owner(), <-held)

		// An unreachable owner's token goes to no other instance.
		n.start(p, 3, client.Instance{})
		two.server.Close()
		require.Contains(t, c.call("GET", "/?key=k", nil), client.ErrNoInstance.Error())
	})
}

func TestDrainWaitsOnlyForRequestsToTheDrainingInstance(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		one, c := n.start(p, 1, client.Instance{}), n.caller(p, "")
		slow := c.begin("/slow")
		n.start(p, 2, client.Instance{})
		n.start(p, 3, client.Instance{})
		done := func(id string) bool {
			status, err := p.Drain(t.Context(), id, time.Second)
			require.NoError(t, err)
			return status.Done()
		}
		require.False(t, done("i1"))
		require.True(t, done("i2"))
		require.Equal(t, map[string]int{"i3": 200}, c.spread())
		one.proceed <- struct{}{}
		require.Equal(t, "i1", <-slow)
		require.True(t, done("i1"))
	})
}

func TestPoolTransportSurvivesLossOfContactWithTrivet(t *testing.T) {
	longtest.Skip(t)
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, cluster *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		instances, instanceGate := gated(t, cluster)
		callers, callerGate := gated(t, cluster)
		for i := range 3 {
			n.start(instances.Pool("b"), i+1, client.Instance{})
		}
		c := n.caller(callers.Pool("b"), "")
		keyed := c.call("GET", "/?key=k", nil)
		callerGate.close()
		time.Sleep(time.Minute) // virtual time
		require.Len(t, c.spread(), 3)
		require.Equal(t, keyed, c.call("GET", "/?key=k", nil))

		callerGate.open()
		time.Sleep(10 * time.Second) // virtual time
		instanceGate.close()
		time.Sleep(time.Minute) // virtual: the leases expire one by one
		require.Len(t, c.spread(), 3)
	})
}

func TestTransportRetriesAtTheNewPartitionOwnerIfTheOldOneHangs(t *testing.T) {
	withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, cluster *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		paused, g := gated(t, cluster)
		n.start(paused.Pool("b"), 1, client.Instance{})
		close(n.start(p, 2, client.Instance{}).proceed)
		hung := n.caller(p, "").begin("/slow?key=k")
		g.close()
		require.Regexp(t, `^i2 b/0=\d+$`, <-hung)
	})
}

// Each owner is removed ten seconds after the request has blocked it, as trivet pool run does.
func TestTransportSendsARequestThatBlocksItsOwnersToOnlyTwo(t *testing.T) {
	withNetwork(t, client.PoolSettings{Partitions: 1}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		services := map[string]*pipeService{}
		for i := range 3 {
			s := n.start(p, i+1, client.Instance{})
			services[s.ID()] = s
		}
		blocking := n.caller(p, "").begin("/slow?key=k")
		for range 2 {
			time.Sleep(10 * time.Second)
			owner, err := p.Owner(t.Context(), "k")
			require.NoError(t, err)
			require.EqualValues(t, 1, services[owner.Instance].received.Load())
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			_ = services[owner.Instance].Leave(ended) // skips the drain
			delete(services, owner.Instance)
		}
		time.Sleep(time.Second)
		for _, last := range services {
			require.Zero(t, last.received.Load())
		}
		require.Contains(t, <-blocking, "replaced before it responded")
	})
}

// On a reused connection, http.Transport retries by itself, and reports only that it cannot connect.
func TestTransportLimitsRetriesOfARequestThatCrashesInstances(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		for i := range 5 {
			n.start(p, i+1, client.Instance{})
		}
		c := n.caller(p, "")
		require.Len(t, c.spread(), 5)
		c.call("GET", "/crash", nil)
		require.NotContains(t, c.call("GET", "/", nil), "no instance")
		require.Len(t, c.spread(), 2)
	})
}

func TestTransportAvoidsAFailingInstanceUntilItRecovers(t *testing.T) {
	longtest.Skip(t)
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		local := n.start(p, 1, client.Instance{Zone: "east"})
		n.start(p, 2, client.Instance{})
		for _, path := range []string{"/busy", "/hang"} {
			c := n.caller(p, "east")
			c.Timeout = 500 * time.Millisecond
			local.sick.Store(true)
			c.call("GET", path, nil)
			require.Equal(t, "i1", c.call("GET", "/", nil), "after a single failure")
			local.received.Store(0)
			for range 100 {
				c.call("GET", path, nil)
				time.Sleep(100 * time.Millisecond)
			}
			require.Less(t, local.received.Load(), int64(8), path)
			time.Sleep(10 * time.Second)
			require.Equal(t, map[string]int{"i1": 200}, c.spread())
		}
	})
}

func TestTransportHandlesRedirectsTimeoutsAndUpgradesLikeNetHTTP(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, _ *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		n.start(p, 1, client.Instance{Zone: "east"})
		n.services.Store("other:80", n.start(p, 2, client.Instance{}))
		c := n.caller(p, "east")
		require.Equal(t, "i1", c.call("GET", "/redirect?to=/", nil))
		require.Equal(t, "i2 forged", c.call("GET", "/redirect?to=http://other/redirect?to=/", nil))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, "GET", "http://b/slow", nil)
		_, err := c.Do(r)
		require.True(t, os.IsTimeout(err), err)

		resp, err := c.Get("http://b/upgrade")
		require.NoError(t, err)
		defer resp.Body.Close()
		require.Implements(t, new(interface{ CloseWrite() error }), resp.Body)
	})
}

func TestTransportFollowsThePoolAfterAWatchError(t *testing.T) {
	withNetwork(t, client.PoolSettings{}, func(t *testing.T, cluster *trivettest.Cluster, p *client.Pool, n *pipeNetwork) {
		failed := cluster.Fail(0, trivettest.Respond(http.StatusNotFound), trivettest.To("/v1/watch"))
		c := n.caller(p, "")
		<-failed
		n.start(p, 1, client.Instance{})
		require.Equal(t, "i1", c.call("GET", "/", nil))
	})
}
