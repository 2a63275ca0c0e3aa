package blackbox

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

func TestInstanceStaysDrainedAcrossRejoinsUntilUndrain(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c, g := gated(t, cluster)
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4})
		one := joined(t, c.Pool("b"), 1)
		state := func() client.InstanceState {
			time.Sleep(20 * time.Second) // virtual time
			status, err := p.Describe(ctx)
			require.NoError(t, err)
			if len(status.Instances) == 0 {
				return client.InstanceLeft
			}
			return status.Instances[0].State
		}
		_, err := p.Drain(ctx, "i1", time.Second)
		require.NoError(t, err)
		g.close()
		require.Equal(t, client.InstanceLeft, state())
		g.open()
		require.Equal(t, client.InstanceDrained, state())
		require.NoError(t, p.Undrain(ctx, "i1"))
		require.Equal(t, client.InstanceReady, state())
		require.Equal(t, []int{4}, owners(t, partitionKeys(4), one))

		require.NoError(t, p.Hold(ctx, "i1"))
		require.NoError(t, one.Leave(ctx))
		restarted := joined(t, p, 1)
		require.Equal(t, client.InstanceDrained, state())
		require.True(t, restarted.Drained())
		select {
		case <-restarted.Leaving():
			t.Fatal("a service that exits on Leaving would restart forever")
		default:
		}

		require.NoError(t, restarted.Drain(ctx))
		require.NoError(t, p.Undrain(ctx, "i1"))
		require.Equal(t, client.InstanceDrained, state(), "it is shutting down")
	}, trivettest.Nodes(1))
}

// Work gets almost the whole handover time, wherever the drain falls between two renewals, and still
// ends before the next owner starts.
func TestDrainingPartitionOwnerGetsAlmostTheFullHandoverTime(t *testing.T) {
	t.Parallel()
	for _, phase := range []time.Duration{100 * time.Millisecond, 3200 * time.Millisecond} {
		inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
			ctx := t.Context()
			p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 1, Handover: 30 * time.Second})
			one := joined(t, p, 1)
			route := one.Route(http.NotFoundHandler(), func(*http.Request) string { return "k" })
			time.Sleep(phase) // virtual time
			own, _ := one.Owner(ctx, "k")
			defer own.Done()
			_, err := p.Drain(ctx, "i1", 0)
			require.NoError(t, err)
			time.Sleep(time.Second) // virtual time

			waiting, cancel := context.WithTimeout(ctx, 27500*time.Millisecond)
			defer cancel()
			route.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(waiting, "GET", "/", nil))
			require.Error(t, waiting.Err(), "Route gave up before the caller")
			require.NoError(t, own.Context().Err())
			<-own.Context().Done()
			owner, err := p.Owner(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, own.Token(), owner.Token)
		}, trivettest.Nodes(1))
	}
}

func TestOwnershipCanBeGarbageCollectedAfterDone(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		own, _ := joined(t, pool(t, open(t, cluster.Config()), client.PoolSettings{}), 1).Owner(t.Context(), "k")
		own.Done()
		pointer := weak.Make(own)
		synctest.Wait()
		runtime.GC()
		require.True(t, pointer.Value() == nil)
	}, trivettest.Nodes(1))
}

type meteredConn struct {
	net.Conn
	read *atomic.Int64
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

func TestRejoinAndLeaveDoNotReadTheWholePool(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4096, Settle: time.Minute})
		for i := range 10 {
			joined(t, p, i+2)
		}
		var read atomic.Int64
		cfg := cluster.Config()
		cfg.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := cluster.DialContext(ctx, network, address)
			return meteredConn{conn, &read}, err
		}
		m := joined(t, open(t, cfg).Pool("b"), 1)
		token := m.Token()
		require.NoError(t, p.Remove(t.Context(), m.ID()))
		time.Sleep(time.Second) // virtual time
		require.Greater(t, m.Token(), token)
		require.NoError(t, m.Leave(t.Context()))
		require.Less(t, read.Load(), int64(30_000), "bytes read")
	}, trivettest.Nodes(1))
}
