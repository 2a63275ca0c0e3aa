//go:build linux

package sdk

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// balance starts a TCP balancer without health checks. It gives all connections to one member, so that a fault there
// hits everything that the clients hold. After spread, new connections go to each member in turn, including that one.
func (w *world) balance(first string) (url string, spread func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(w, err)
	members := w.endpoints(first)
	var spreading atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for turn := 0; ; {
			caller, err := listener.Accept()
			if err != nil {
				return
			}
			address := strings.TrimPrefix(members[turn%len(members)], "https://")
			running.Go(func() { forward(w.ctx, caller, address) })
			if spreading.Load() {
				turn++
			}
		}
	})
	w.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return "https://" + listener.Addr().String(), func() { spreading.Store(true) }
}

// forward copies in both directions until either side closes or ctx ends.
func forward(ctx context.Context, caller net.Conn, address string) {
	var copying sync.WaitGroup
	defer copying.Wait()
	defer caller.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	member, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer member.Close()
	for to, from := range map[net.Conn]net.Conn{member: caller, caller: member} {
		copying.Go(func() {
			_, _ = io.Copy(to, from)
			cancel()
		})
	}
	<-ctx.Done()
}

func TestPausedFollowerBehindABalancer(t *testing.T) {
	w := newWorld(t, false)
	url, spread := w.balance(w.followers[0])
	w.surviveAt([]string{url}, func() error {
		spread()
		return w.cluster.Pause(w.followers[0])
	})
}
