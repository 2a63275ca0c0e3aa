package trivettest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"trivet/client"
	"trivet/raftnode"
)

// Cluster is a test cluster whose members are numbered from 0. It is safe for concurrent use.
// Internal errors fail the test or, for a cluster created by Open, are returned by Close.
type Cluster struct {
	t       testing.TB // nil if created by Open
	dir     string
	net     *network
	faults  faults
	members []*member
	// transport is returned by Transport.
	transport *http.Transport

	mu     sync.Mutex
	err    error // internal errors, for Close to return
	client *client.Client
	closed bool
}

// Option configures a Cluster.
type Option func(*options)

type options struct {
	nodes  int
	timing raftnode.Timing
	logger *slog.Logger
	// history is how many revisions are kept; 0 for raftnode's default.
	history uint64
	// quota is the maximum size of live data in bytes; 0 for no limit.
	quota uint64
	// inMemory replaces sockets with in-memory pipes.
	inMemory bool
}

// Nodes sets the number of members, from 1 to 9. Default 3.
func Nodes(n int) Option { return func(o *options) { o.nodes = n } }

// InMemory uses in-memory connections instead of sockets, so that the cluster can run in virtual
// time inside a testing/synctest bubble. Members still write to disk.
//
// A long virtual sleep takes CPU time, because the members perform every heartbeat within it. To
// reduce that time, add Nodes(1) and WithTiming(raftnode.TimingWAN).
//
// The hosts in Endpoints do not exist, so clients must connect through Client, Config, Transport or
// DialContext.
func InMemory() Option { return func(o *options) { o.inMemory = true } }

// History sets the number of retained revisions, for tests of client.ErrCompacted. Default 100,000.
func History(revisions uint64) Option { return func(o *options) { o.history = revisions } }

// Quota sets the maximum size of live data, for tests of client.ErrQuota. By default there is no limit.
func Quota(bytes uint64) Option { return func(o *options) { o.quota = bytes } }

// WithTiming sets the Raft timeouts. The default is Timing.
func WithTiming(t raftnode.Timing) Option { return func(o *options) { o.timing = t } }

// WithLogger sets the logger of all members. By default, logs are discarded.
func WithLogger(l *slog.Logger) Option { return func(o *options) { o.logger = l } }

// Timing is the default for WithTiming. It replaces a paused leader in about half a second, while
// avoiding most spurious elections on a busy machine.
var Timing = raftnode.Timing{
	Heartbeat: 150 * time.Millisecond,
	Election:  150 * time.Millisecond,
	Lease:     150 * time.Millisecond,
	RPC:       2 * time.Second,
}

// timeout limits each wait for the cluster. It allows for an overloaded machine.
const timeout = 30 * time.Second

// Start starts a cluster, with three members by default, and closes it when the test ends. It
// returns once all members are ready.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c, err := Open(opts...)
	if err != nil {
		t.Fatal(err)
	}
	c.t = t
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// Open is like Start for use outside a test, such as in TestMain or an example. The caller must
// close the cluster.
func Open(opts ...Option) (_ *Cluster, err error) {
	o := options{nodes: 3, timing: Timing, logger: slog.New(slog.DiscardHandler)}
	for _, opt := range opts {
		opt(&o)
	}
	if o.nodes < 1 || o.nodes > 9 {
		return nil, fmt.Errorf("trivettest: %d nodes; the number must be 1 to 9", o.nodes)
	}
	c := &Cluster{net: newNetwork(o.nodes, o.inMemory), faults: faults{conns: map[*faultyConn]bool{}}}
	c.transport = &http.Transport{DialContext: c.DialContext, DisableCompression: true}
	defer func() {
		if err != nil {
			err = fmt.Errorf("trivettest: %w", errors.Join(err, c.Close()))
		}
	}()
	if c.dir, err = os.MkdirTemp("", "trivettest-"); err != nil {
		return nil, err
	}
	// Members have the same IDs and peer addresses in every test cluster. A random token gives each cluster a
	// distinct ID, so that clients can tell them apart.
	token := rand.Text()
	var peers []raftnode.Peer
	for i := range o.nodes {
		m := &member{i: i, id: fmt.Sprintf("n%d", i+1), token: token, net: c.net, options: o}
		m.dir = filepath.Join(c.dir, m.id)
		// Members advertise stable names, which the network maps to ports that change on restart.
		peers = append(peers, raftnode.Peer{ID: m.id, Addr: peerName(i)})
		if m.api, m.releasePort, err = c.net.listenAPI(i); err != nil {
			return nil, err
		}
		m.url = "http://" + m.api.Addr().String()
		c.members = append(c.members, m)
	}
	for _, m := range c.members {
		m.peers = peers
		if err := m.start(); err != nil {
			return nil, err
		}
	}
	return c, c.awaitReady()
}

// awaitReady waits until every member is ready. Bootstrapping needs all initial members, so killing one earlier
// would block the others.
func (c *Cluster) awaitReady() error {
	deadline := time.Now().Add(timeout)
	for _, m := range c.members {
		for reasons := m.node.Ready(0); len(reasons) > 0; reasons = m.node.Ready(0) {
			if time.Now().After(deadline) {
				return fmt.Errorf("%s is not ready: %s", m.id, strings.Join(reasons, ", "))
			}
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}

// Endpoints returns the URLs of the members' HTTP APIs, in order. They never change.
func (c *Cluster) Endpoints() []string {
	var urls []string
	for _, m := range c.members {
		urls = append(urls, m.url)
	}
	return urls
}

// Client returns a shared client that is closed with the cluster. Use Config to open others.
func (c *Cluster) Client() *client.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.client == nil {
		cl, err := client.Open(context.Background(), c.Config())
		if err != nil {
			panic(err) // the endpoints are well formed
		}
		c.client = cl
		if c.closed {
			_ = cl.Close() // its calls fail with ErrClosed
		}
	}
	return c.client
}

// Handler returns a running member's HTTP handler. Pause does not affect it.
func (c *Cluster) Handler(i int) http.Handler {
	m := c.members[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.server
}

// Leader waits for a leader and returns its number. If several members claim leadership, it returns the one
// with the highest term. After 30 seconds without a leader, it fails the test (or records an error for Close)
// and returns -1.
func (c *Cluster) Leader() int {
	for deadline := time.Now().Add(timeout); ; {
		leader, term := -1, uint64(0)
		for i, m := range c.members {
			if t := m.leads(); t > term {
				leader, term = i, t
			}
		}
		if leader >= 0 {
			return leader
		}
		if time.Now().After(deadline) {
			c.failed(errors.New("trivettest: no leader was elected"))
			return -1
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// Kill simulates a crash: the member's connections are cut, and it does not transfer leadership.
// Synced data is kept. Killing a stopped member does nothing.
func (c *Cluster) Kill(i int) { c.failed(c.members[i].kill()) }

// Restart kills the member if it is running, and starts it with the same data and address. It does
// not wait for it to catch up.
func (c *Cluster) Restart(i int) {
	m := c.members[i]
	c.failed(m.kill())
	c.failed(m.start())
}

// Recover permanently stops all other members and recovers a new cluster from this one, like
// `trivet recover`. Writes that it had not received are lost.
func (c *Cluster) Recover(i int) {
	for _, m := range c.members {
		if m.i == i {
			c.failed(m.kill())
		} else {
			c.failed(m.close())
		}
	}
	m := c.members[i]
	_, err := raftnode.Recover(m.dir, []raftnode.Peer{{ID: m.id, Addr: peerName(i)}}, m.logger, func(raftnode.Recovery) error { return nil })
	c.failed(err)
	c.failed(m.start())
}

// Pause stalls all network traffic to and from the member until Resume or Heal. The member itself
// keeps running.
func (c *Cluster) Pause(i int) { c.net.change(func(s *reach) { s.paused[i] = true }) }

// Resume undoes Pause.
func (c *Cluster) Resume(i int) { c.net.change(func(s *reach) { s.paused[i] = false }) }

// Partition stalls traffic between the members in a and those in b until Heal. Partitions are
// cumulative.
func (c *Cluster) Partition(a, b []int) {
	c.net.change(func(s *reach) {
		for _, i := range a {
			for _, j := range b {
				if i != j {
					s.cut[i][j], s.cut[j][i] = true, true
				}
			}
		}
	})
}

// Heal undoes all partitions and pauses, and cancels pending faults.
func (c *Cluster) Heal() {
	c.faults.clear()
	c.net.change(func(s *reach) { *s = newReach(len(c.members)) })
}

// Close stops all members and removes their data. It also returns any earlier internal errors.
// Start calls it automatically.
func (c *Cluster) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	cl, err := c.client, c.err
	c.mu.Unlock()
	if cl != nil {
		err = errors.Join(err, cl.Close())
	}
	errs := make([]error, len(c.members))
	var wg sync.WaitGroup
	for i, m := range c.members {
		defer m.releasePort() // not in member.close: after Recover, clients still dial the lost members
		wg.Go(func() { errs[i] = m.close() })
	}
	wg.Wait()
	c.transport.CloseIdleConnections()
	return errors.Join(append(errs, err, os.RemoveAll(c.dir))...)
}

// failed reports a non-nil error to the test, or saves it for Close.
func (c *Cluster) failed(err error) {
	switch {
	case err == nil:
	case c.t != nil:
		c.t.Helper()
		c.t.Error(err)
	default:
		c.mu.Lock()
		c.err = errors.Join(c.err, err)
		c.mu.Unlock()
	}
}
