package blackbox

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// longCall is a call that may wait for its member for longer than an ordinary timeout.
type longCall struct {
	// sender is the function that makes it such a request. See TestEveryLongRequestIsTested.
	sender string
	// pattern matches the bytes of the request.
	pattern string
	// prepare, if set, runs before any fault, and returns the input of call.
	prepare func(t *testing.T, c *client.Client) []byte
	// call makes the request. It calls consume whenever the client hands over or asks for data.
	call func(ctx context.Context, c *client.Client, input []byte, consume func()) error
	// streams is set if call uses consume, and noResume if a hang during the response makes it fail.
	streams, noResume bool
}

// consumer is a writer and a reader that calls a function first.
type consumer struct {
	io.ReadSeeker
	consume func()
}

func (c consumer) Write(p []byte) (int, error) { c.consume(); return len(p), nil }
func (c consumer) Read(p []byte) (int, error)  { c.consume(); return c.ReadSeeker.Read(p) }

var longCalls = map[string]longCall{
	"watch": {sender: "watchopen.go run", pattern: "GET /v1/watch", streams: true,
		call: func(ctx context.Context, c *client.Client, _ []byte, consume func()) error {
			for _, err := range c.Watch(ctx, client.All(), client.Initial()) {
				if err != nil {
					return err
				}
				consume()
			}
			return nil
		}},
	"log": {sender: "log.go LogSave", pattern: "GET /v1/log", streams: true, noResume: true,
		call: func(ctx context.Context, c *client.Client, _ []byte, consume func()) error {
			return c.LogSave(ctx, 1, time.Minute, consumer{consume: consume})
		}},
	"snapshot": {sender: "snapshot.go SnapshotSave", pattern: "GET /v1/snapshot", streams: true, noResume: true,
		call: func(ctx context.Context, c *client.Client, _ []byte, consume func()) error {
			return c.SnapshotSave(ctx, consumer{consume: consume}, nil)
		}},
	"lines": {sender: "dostream.go DoStream", pattern: "GET /v1/kv", streams: true, noResume: true,
		call: func(ctx context.Context, c *client.Client, _ []byte, consume func()) error {
			return c.DoStream(ctx, "/v1/kv", nil, func(_ http.Header, body io.Reader) error {
				_, err := io.Copy(consumer{consume: consume}, body)
				return err
			})
		}},
	"restore": {sender: "snapshot.go SnapshotRestore", pattern: "PUT /v1/snapshot", streams: true, noResume: true,
		prepare: func(t *testing.T, c *client.Client) []byte {
			var file bytes.Buffer
			require.NoError(t, c.SnapshotSave(t.Context(), &file, nil))
			return file.Bytes()
		},
		call: func(ctx context.Context, c *client.Client, file []byte, consume func()) error {
			_, err := c.SnapshotRestore(ctx, consumer{bytes.NewReader(file), consume}, nil)
			return err
		}},
	"lock": {sender: "acquire.go newRequest", pattern: `"wait":"[1-9]`,
		prepare: func(t *testing.T, c *client.Client) []byte {
			_, err := c.Lock(t.Context(), "l", client.WithTTL(time.Hour))
			require.NoError(t, err)
			return nil
		},
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.Lock(ctx, "l", client.WithTTL(time.Minute))
			return err
		}},
	"receive": {sender: "queuereceive.go poll", pattern: "POST /v1/queues/q/receive",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.Queue("q").Receive(ctx)
			return err
		}},
	"drain": {sender: "pool.go drainPart", pattern: "/drain",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.Pool("p").Drain(ctx, "i", time.Minute)
			return ignore(err, client.ErrPoolNotFound)
		}},
	"index report": {sender: "indexreport.go IndexReport", pattern: "/report",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.IndexReport(ctx, "i", 0)
			return ignore(err, client.ErrIndexNotFound)
		}},
	"scan": {sender: "attempt.go allowScan", pattern: "where=",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.Count(ctx, client.Prefix("documents/"), client.Where("/a", "is_null"))
			return err
		}},
	"membership": {sender: "membership.go changeMembers", pattern: "/promote",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.PromoteMember(ctx, "n1")
			return err
		}},
	"json": {sender: "dojson.go DoJSON", pattern: "/promote",
		call: func(ctx context.Context, c *client.Client, _ []byte, _ func()) error {
			_, err := c.DoJSON(ctx, client.JSONRequest{Method: http.MethodPost, Path: "/v1/cluster/members/n1/promote", Idempotent: true})
			return err
		}},
}

func ignore(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

// A function makes a long request if it opens a stream, or sets a field that lifts the ordinary timeouts.
func TestEveryLongRequestIsTested(t *testing.T) {
	lifts := regexp.MustCompile("^(noTimeout|longPoll|checkInterval|upload)$")
	found := map[string]bool{}
	paths, err := filepath.Glob("../../*.go")
	require.NoError(t, err)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		var function string
		ast.Inspect(file, func(node ast.Node) bool {
			long := false
			switch n := node.(type) {
			case *ast.FuncDecl:
				function = n.Name.Name
			case *ast.CallExpr:
				long = lastName(n.Fun) == "openStream"
			case *ast.KeyValueExpr:
				long = lifts.MatchString(lastName(n.Key))
			case *ast.AssignStmt:
				for _, left := range n.Lhs {
					long = long || lifts.MatchString(lastName(left))
				}
			}
			if long {
				found[filepath.Base(path)+" "+function] = true
			}
			return true
		})
	}
	tested := map[string]bool{}
	for _, r := range longCalls {
		tested[r.sender] = true
	}
	require.Equal(t, found, tested, "each of these functions needs an entry in longCalls")
}

func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// tap is the network of one client. It catches the first connection that carries a long request.
type tap struct {
	cluster *trivettest.Cluster
	pattern *regexp.Regexp
	// onRequest runs before the caught request is sent. If holds is set, the response's body is withheld until
	// released is closed.
	onRequest func(member int)
	holds     bool
	released  chan struct{}
	// closed is closed with the caught connection, and resent when the request is sent again.
	closed, resent chan struct{}

	dials, requests atomic.Int32
	logMu           sync.Mutex
	log             bytes.Buffer
}

// Write collects the client's warnings.
func (p *tap) Write(line []byte) (int, error) {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	return p.log.Write(line)
}

func (p *tap) warnings() string {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	return p.log.String()
}

// balancer is the address of a load balancer without health checks, which gives connections to the members in turn.
const balancer = "balancer.trivettest:7071"

func (p *tap) dial(ctx context.Context, network, address string) (net.Conn, error) {
	urls := p.cluster.Endpoints()
	if address == balancer {
		address = strings.TrimPrefix(urls[int(p.dials.Add(1))%len(urls)], "http://")
	}
	nc, err := p.cluster.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := &tappedConn{Conn: nc, tap: p}
	for !strings.HasSuffix(urls[c.member], address) {
		c.member++
	}
	return c, nil
}

type tappedConn struct {
	net.Conn
	tap     *tap
	member  int
	caught  atomic.Bool
	closing sync.Once
	// passed has the bytes of the caught response up to the end of its headers, and held those that were read later.
	passed, held []byte
}

func (c *tappedConn) Write(b []byte) (int, error) {
	if c.tap.pattern.Match(b) {
		switch c.tap.requests.Add(1) {
		case 1:
			c.caught.Store(true)
			c.tap.onRequest(c.member)
		case 2:
			close(c.tap.resent)
		}
	}
	return c.Conn.Write(b)
}

func (c *tappedConn) Read(b []byte) (int, error) {
	const endOfHeaders = "\r\n\r\n"
	if len(c.held) == 0 {
		n, err := c.Conn.Read(b)
		if n == 0 || !c.caught.Load() || !c.tap.holds {
			return n, err
		}
		c.held = bytes.Clone(b[:n])
	}
	n := 1
	if !bytes.HasSuffix(c.passed, []byte(endOfHeaders)) {
		c.passed = append(c.passed, c.held[0])
	} else {
		select {
		case <-c.tap.released:
			n = len(c.held)
		case <-c.tap.closed:
			return 0, net.ErrClosed
		}
	}
	n = copy(b, c.held[:n])
	c.held = c.held[n:]
	return n, nil
}

func (c *tappedConn) Close() error {
	if c.caught.Load() {
		c.closing.Do(func() { close(c.tap.closed) })
	}
	return c.Conn.Close()
}

// forEachLongRequest runs a test for each long request that it applies to, with and without a load balancer.
// start makes the call in the background.
func forEachLongRequest(t *testing.T, applies func(longCall) bool, test func(t *testing.T, r longCall, p *tap, start func(consume func()) <-chan error)) {
	for name, r := range longCalls {
		for _, balanced := range []bool{false, true} {
			if !applies(r) {
				continue
			}
			t.Run(fmt.Sprintf("%s/balanced=%t", name, balanced), func(t *testing.T) {
				if !r.streams || !balanced {
					longtest.Skip(t)
				}
				inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
					defer cluster.Heal()
					_, err := cluster.Client().Put(t.Context(), "k", []byte("v"))
					require.NoError(t, err)
					var input []byte
					if r.prepare != nil {
						input = r.prepare(t, cluster.Client())
					}
					p := &tap{
						cluster: cluster, pattern: regexp.MustCompile(r.pattern), onRequest: func(int) {},
						released: make(chan struct{}), closed: make(chan struct{}), resent: make(chan struct{}),
					}
					cfg := client.Config{
						Endpoints: cluster.Endpoints(), DialContext: p.dial, Timeout: time.Minute,
						Logger: slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: slog.LevelWarn})),
					}
					if balanced {
						cfg.Endpoints, cfg.DisableDiscovery = []string{"http://" + balancer}, true
					}
					c := open(t, cfg)
					test(t, r, p, func(consume func()) <-chan error {
						ended := make(chan error, 1)
						go func() { ended <- r.call(t.Context(), c, input, consume) }()
						return ended
					})
				})
			})
		}
	}
}

func everyRequest(longCall) bool { return true }

func TestLongRequestsLeaveAHungMember(t *testing.T) {
	for when, delay := range map[string]time.Duration{"before the response": 0, "during the response": 1500 * time.Millisecond} {
		t.Run(when, func(t *testing.T) {
			forEachLongRequest(t, everyRequest, func(t *testing.T, r longCall, p *tap, start func(func()) <-chan error) {
				hung := make(chan struct{})
				p.holds, p.onRequest = true, func(member int) {
					hang := func() { p.cluster.Pause(member); close(hung) }
					if delay == 0 {
						hang()
					} else {
						time.AfterFunc(delay, hang)
					}
				}
				ended := start(func() {})
				<-hung
				select {
				case <-p.resent:
				case err := <-ended:
					if err != nil {
						require.True(t, r.noResume, "%v", err)
						require.ErrorIs(t, err, client.ErrUnavailable)
						return
					}
					require.EqualValues(t, 2, p.requests.Load())
				case <-time.After(10 * time.Second):
					t.Fatal("the request is still at the hung member")
				}
				if r.noResume {
					require.Contains(t, p.warnings(), "a member does not respond")
				}
			})
		})
	}
}

// requireUndisturbed waits until a call has succeeded, or has lasted for d without being aborted.
func requireUndisturbed(t *testing.T, p *tap, ended <-chan error, d time.Duration) {
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(d):
	}
	require.EqualValues(t, 1, p.requests.Load())
	require.Empty(t, p.warnings())
}

func TestLongRequestsWaitForAHealthyMemberThatIsSlow(t *testing.T) {
	forEachLongRequest(t, everyRequest, func(t *testing.T, _ longCall, p *tap, start func(func()) <-chan error) {
		p.holds = true
		ended := start(func() {})
		time.Sleep(15 * time.Second)
		close(p.released)
		requireUndisturbed(t, p, ended, time.Second)
	})
}

func TestStreamsWaitForASlowCaller(t *testing.T) {
	forEachLongRequest(t, func(r longCall) bool { return r.streams }, func(t *testing.T, _ longCall, p *tap, start func(func()) <-chan error) {
		value := make([]byte, 512<<10) // more than the buffers hold, so that the member is still sending
		_, _ = rand.Read(value)
		_, err := p.cluster.Client().Put(t.Context(), "large", value)
		require.NoError(t, err)
		// A member gives up on a caller after half a minute.
		ended := start(sync.OnceFunc(func() { time.Sleep(20 * time.Second) }))
		requireUndisturbed(t, p, ended, 25*time.Second)
	})
}

// A snapshot cannot resume, and is valid even if its member has lost the leader since it began.
func TestASnapshotStaysAtAFailingMemberThatStillSends(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		defer cluster.Heal()
		p := &tap{cluster: cluster, pattern: regexp.MustCompile("GET /v1/snapshot"), closed: make(chan struct{}), resent: make(chan struct{})}
		serving := 0
		p.onRequest = func(member int) { serving = member }
		value := make([]byte, 256<<10)
		_, _ = rand.Read(value)
		_, err := cluster.Client().Put(t.Context(), "k", value)
		require.NoError(t, err)
		c := open(t, client.Config{Endpoints: cluster.Endpoints(), DialContext: p.dial})
		require.NoError(t, c.SnapshotSave(t.Context(), consumer{consume: sync.OnceFunc(func() {
			cluster.Partition([]int{serving}, []int{(serving + 1) % 3, (serving + 2) % 3})
			time.Sleep(15 * time.Second)
		})}, nil))
	})
}
