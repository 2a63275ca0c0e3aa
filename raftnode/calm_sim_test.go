package raftnode

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// Under full load, with every message delayed by up to 100 ms, no member campaigns and the leader never steps
// down. A round trip then takes up to 200 ms, and the next heartbeat follows within 50 ms, so either side sees
// gaps of up to 250 ms.
//
// `make sim KIND=calm` simulates an hour (TRIVET_SIM_CALM), and `make test` a few minutes.
func TestSimSlowNetworkCausesNoElection(t *testing.T) {
	longtest.Skip(t)
	last := 5 * time.Minute
	if env := os.Getenv("TRIVET_SIM_CALM"); env != "" {
		var err error
		last, err = time.ParseDuration(env)
		require.NoError(t, err)
	}
	runSim(t, 3, nil, func(s *sim) {
		s.allow(last + time.Minute)
		s.leader()
		s.converge()
		rnd := newRandom(1)
		s.net.Mu.Lock()
		s.net.Latency = func() time.Duration { return time.Duration(rnd.Intn(int(100 * time.Millisecond))) }
		s.net.Mu.Unlock()
		time.Sleep(time.Second) // virtual
		var done atomic.Int64
		s.still(func() {
			ctx, cancel := context.WithTimeout(context.Background(), last)
			defer cancel()
			var wg sync.WaitGroup
			// Enough writers to keep all in-flight slots busy, on the leader and on the followers.
			for i := range 24 {
				n := s.up()[i%3]
				wg.Go(func() {
					for ctx.Err() == nil {
						if p := simPut(n, fmt.Sprint("k", i), "v", 10*time.Second); p != nil {
							t.Errorf("a write failed: %v", p)
							return
						}
						done.Add(1)
					}
				})
			}
			wg.Wait()
		})
		t.Logf("%d writes in %v", done.Load(), last)
		s.net.Mu.Lock()
		s.net.Latency = func() time.Duration { return time.Millisecond }
		s.net.Mu.Unlock()
		s.converge()
	})
}
