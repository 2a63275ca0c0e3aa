package client

import (
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
	"trivet/internal/testing/longtest"
)

// These tests run in virtual time.

// offer calls f concurrently, at random times, and waits for all calls.
func offer(perSecond float64, d time.Duration, f func()) {
	var wg sync.WaitGroup
	random := rand.New(rand.NewPCG(1, 2))
	for start := time.Now(); time.Since(start) < d; time.Sleep(time.Duration(random.ExpFloat64() * 1e9 / perSecond)) {
		wg.Go(f)
	}
	wg.Wait()
}

// zonedCluster has a member n2 in the client's zone, and n1 two milliseconds away.
type zonedCluster struct {
	near, far, nearDelay atomic.Int64
}

func (z *zonedCluster) roundTrip(r *http.Request) (*http.Response, error) {
	calls, resp := respondToGets(r)
	took := 100*time.Microsecond + rand.N(400*time.Microsecond)
	if !r.URL.Query().Has("consistency") {
		took += 2 * time.Millisecond // the leader's confirmation
	}
	if r.URL.Host == "n2" {
		z.near.Add(int64(calls))
		took += time.Duration(z.nearDelay.Load())
	} else {
		z.far.Add(int64(calls))
		took += 2 * time.Millisecond
	}
	select {
	case <-time.After(took):
		return resp, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func (z *zonedCluster) farShare() float64 {
	near, far := z.near.Swap(0), z.far.Swap(0)
	return float64(far) / float64(near+far)
}

func TestReadsPreferTheNearestMemberUnlessItIsSlow(t *testing.T) {
	longtest.Skip(t)
	for _, bounded := range []float64{0, 0.15, 1} {
		synctest.Test(t, func(t *testing.T) {
			var z zonedCluster
			c := openOver(t, z.roundTrip)
			defer c.Close()
			get := func() {
				var options []GetOption
				if rand.Float64() < bounded {
					options = append(options, MaxStaleness(time.Second))
				}
				_, err := c.Get(t.Context(), "k", options...)
				assert.ErrorIs(t, err, ErrNotFound)
			}
			offer(200, 10*time.Second, get)
			require.Less(t, z.farShare(), 0.05, "%v bounded", bounded)

			z.nearDelay.Store(int64(5 * time.Millisecond))
			offer(200, 10*time.Second, get)
			require.Greater(t, z.farShare(), 0.25, "%v bounded", bounded)

			z.nearDelay.Store(0)
			offer(100, time.Minute, get)
			z.farShare()
			offer(200, 10*time.Second, get)
			require.Less(t, z.farShare(), 0.05, "%v bounded, after recovery", bounded)
		})
	}
}

func TestHungMemberInTheClientsZoneDelaysFewReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var z zonedCluster
		c := openOver(t, z.roundTrip)
		defer c.Close()
		var delayed atomic.Int32
		get := func() {
			began := time.Now()
			_, err := c.Get(t.Context(), "k")
			assert.ErrorIs(t, err, ErrNotFound)
			assert.Less(t, time.Since(began), 2*failover.MinStall)
			if time.Since(began) > 2*failover.MinLate {
				delayed.Add(1)
			}
		}
		offer(500, 10*time.Second, get)
		z.nearDelay.Store(int64(time.Hour))
		offer(500, time.Second, get)
		require.Less(t, delayed.Load(), int32(10))
	})
}
