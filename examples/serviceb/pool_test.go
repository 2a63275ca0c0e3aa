package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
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
}

// A balancer repeats a request whose instance has died. Any instance then responds with the first result.
func TestARepeatedRequestGetsItsFirstResult(t *testing.T) {
	cluster := trivettest.Start(t)
	instances := []*instance{startPooled(t, cluster.Endpoints()), startPooled(t, cluster.Endpoints())}
	post := func(in *instance, path, key string) string {
		req, err := http.NewRequest("POST", in.url+"/carts/ann/"+path, nil)
		require.NoError(t, err)
		req.Header.Set("Idempotency-Key", key)
		resp, err := in.http.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body)))
	}
	for _, in := range instances {
		require.Equal(t, `200 {"items":{"apple":1}}`, post(in, "items/apple?add=1", "first"))
		require.Equal(t, `200 {"items":{"apple":3}}`, post(in, "items/apple?add=2", "second"))
		require.Equal(t, `200 {"number":1,"cart":"ann","items":{"apple":3}}`, post(in, "checkout", "third"))
		require.Contains(t, post(in, "items/pear?add=1", "first"), "422")
		require.Empty(t, in.cart("ann"))
	}
}
