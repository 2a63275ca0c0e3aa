package main

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

// Each cart has one owner, whichever instance gets the request, and what is added while
// instances come and go is there once.
func TestAPoolOfInstances(t *testing.T) {
	cluster := trivettest.Start(t)
	instances := []*instance{startPooled(t, cluster.Endpoints()), startPooled(t, cluster.Endpoints())}
	const workers, carts = 8, 20
	var stop atomic.Bool
	var added [carts]atomic.Int64
	var mu sync.Mutex
	target := func(i int) *instance {
		mu.Lock()
		defer mu.Unlock()
		return instances[i%len(instances)]
	}
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := w; !stop.Load(); i += workers {
				cart := i % carts
				if status := target(i/3).do("POST", fmt.Sprintf("/carts/c%d/items/apple?add=1", cart), nil); status != http.StatusOK {
					t.Errorf("status %d", status)
					return
				}
				added[cart].Add(1)
			}
		})
	}
	enough := func(n int64) {
		for from := added[0].Load(); added[0].Load() < from+n && !t.Failed(); {
			time.Sleep(time.Millisecond) // until that many requests have been served
		}
	}
	enough(5)
	third := startPooled(t, cluster.Endpoints())
	mu.Lock()
	instances = append(instances, third)
	mu.Unlock()
	enough(40)
	mu.Lock() // as a balancer would
	first := instances[0]
	instances = instances[1:]
	mu.Unlock()
	first.stop()
	require.NoError(t, <-first.done)
	enough(5)
	stop.Store(true)
	wg.Wait()
	for cart := range carts {
		for _, in := range instances {
			require.EqualValues(t, added[cart].Load(), in.cart(fmt.Sprint("c", cart))["apple"])
		}
	}

	// A balancer sends a request again whose instance died: the owner knows it by its key.
	for _, in := range instances {
		req, err := http.NewRequest("POST", in.url+"/carts/again/items/apple?add=1", nil)
		require.NoError(t, err)
		req.Header.Set("Idempotency-Key", "the same")
		resp, err := in.http.Do(req)
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, http.StatusOK, resp.StatusCode)
	}
	require.Equal(t, map[string]int{"apple": 1}, instances[0].cart("again"))
}
