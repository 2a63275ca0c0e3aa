package poolcmd

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// Otherwise, the instance would keep its partitions until its TTL has passed.
func TestTheRemovalOfAnInstanceOutlastsAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory())
		r := &poolRun{client: cluster.Client(), pool: "p", id: "a", address: "127.0.0.1:1", timeout: time.Minute}
		r.Log = io.Discard
		pool := r.client.Pool("p")
		_, err := pool.Create(t.Context(), client.PoolSettings{Partitions: 1, TTL: time.Minute})
		require.NoError(t, err)
		m, err := pool.Join(t.Context(), r.instance())
		require.NoError(t, err)
		cluster.Kill(0)
		left := make(chan struct{})
		go func() {
			defer close(left)
			r.leave(m)
		}()
		time.Sleep(2 * time.Second)
		cluster.Restart(0)
		<-left
		_, err = r.client.Get(t.Context(), r.key())
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}
