package etcdapi

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/pipenet"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// random is a seeded source of delays that goroutines can share.
type random struct {
	mu     sync.Mutex
	source *rand.Rand
}

func (r *random) intN(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.IntN(n)
}

func (r *random) upTo(d time.Duration) time.Duration {
	return time.Duration(1+r.intN(int(d/time.Microsecond))) * time.Microsecond
}

// delay is usually short, and sometimes exceeds every timeout.
func (r *random) delay() time.Duration {
	switch n := r.intN(100); {
	case n < 65:
		return r.upTo(time.Millisecond)
	case n < 85:
		return r.upTo(300 * time.Millisecond)
	case n < 98:
		return r.upTo(3 * time.Second)
	}
	return r.upTo(requestTimeout + 3*time.Second)
}

func (r *random) pause() { time.Sleep(r.delay()) }

// delayedMember delays a handler around each of its steps.
type delayedMember struct {
	Node
	*random
	writes *sync.WaitGroup
}

func (m delayedMember) Store() *store.Store {
	if m.intN(10) == 0 { // one step has many calls
		m.pause()
	}
	return m.Node.Store()
}

func (m delayedMember) AwaitRead(ctx context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
	m.pause()
	defer m.pause()
	return m.Node.AwaitRead(ctx, o)
}

// Propose may apply a write after its caller has given up, as a real member does.
func (m delayedMember) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	commands = slices.Clone(commands)
	for i, c := range commands {
		commands[i] = proto.CloneOf(c)
	}
	var results []*trivetpb.Result
	var err error
	done := make(chan struct{})
	m.writes.Go(func() {
		defer close(done)
		m.pause()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		results, err = m.Node.Propose(ctx, commands)
		m.pause()
	})
	select {
	case <-done:
		return results, err
	case <-ctx.Done():
		return slices.Repeat([]*trivetpb.Result{{Problem: &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true}}}, len(commands)), nil
	}
}

// startFlakyCluster starts three members in virtual time. Their messages are delayed, and one after another is cut
// off from its peers, which get its messages afterwards.
func startFlakyCluster(t *testing.T, r *random) (members []Node) {
	var peers []raftnode.Peer
	listeners := map[string]*pipenet.Listener{}
	for i := range 3 {
		p := raftnode.Peer{ID: fmt.Sprint("n", i), Addr: fmt.Sprintf("n%d.test:1", i)}
		peers, listeners[p.Addr] = append(peers, p), pipenet.Listen()
	}
	var cutOff atomic.Pointer[partition]
	cutOff.Store(new(partition))
	for _, p := range peers {
		node, err := raftnode.Open(raftnode.Config{
			ID: p.ID, DataDir: t.TempDir(), InitialCluster: peers, PeerListener: listeners[p.Addr], AdvertisePeer: p.Addr,
			DisableDirectIO: true, Logger: slog.New(slog.DiscardHandler),
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				c, err := listeners[address].DialContext(ctx, "", "")
				return &delayedConn{c, func() {
					time.Sleep(r.delay() / 50)
					if cut := cutOff.Load(); cut.address == p.Addr || cut.address == address {
						select {
						case <-time.After(time.Until(cut.until)):
						case <-t.Context().Done(): // closing a real connection also interrupts its reads
						}
					}
				}}, err
			},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close(t.Context()) })
		members = append(members, node)
	}
	require.Eventually(t, func() bool { return members[0].Store().Level() == store.Level }, time.Minute, 100*time.Millisecond)
	go func() {
		for t.Context().Err() == nil {
			length := r.upTo(requestTimeout + 3*time.Second)
			cutOff.Store(&partition{peers[r.intN(len(peers))].Addr, time.Now().Add(length)})
			select {
			case <-time.After(length + r.upTo(10*time.Second)):
			case <-t.Context().Done():
			}
		}
	}()
	return members
}

// partition cuts off the member with an address.
type partition struct {
	address string
	until   time.Time
}

// delayedConn calls wait before it passes on data in either direction.
type delayedConn struct {
	net.Conn
	wait func()
}

func (c delayedConn) Read(p []byte) (int, error) {
	defer c.wait()
	return c.Conn.Read(p)
}

func (c delayedConn) Write(p []byte) (int, error) {
	c.wait()
	return c.Conn.Write(p)
}
