package raftnode

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// The limit on entries in flight follows the timing preset.
func TestLimitOnEntriesInFlightIsHigherWithWANTiming(t *testing.T) {
	for timing, most := range map[Timing]int{{}: 2, TimingLAN: 2, TimingWAN: 4} {
		cfg, err := Config{ID: "n1", DataDir: "d", Timing: timing, InitialCluster: []Peer{{"n1", "x:1"}}}.withDefaults()
		require.NoError(t, err)
		require.Equal(t, most, cfg.inFlight)
	}
}

// BenchmarkInFlight compares limits on entries in flight, for various numbers of closed-loop callers on three
// members. Compare puts/s and cpu-us/put.
func BenchmarkInFlight(b *testing.B) {
	for _, callers := range []int{1, 4, 16, 64, 256} {
		for _, most := range []int{2, 3, 4} {
			b.Run(fmt.Sprintf("callers=%d/inflight=%d", callers, most), func(b *testing.B) {
				nodes := realCluster(b, 3, func(c *Config) { c.inFlight = most })
				value := string(make([]byte, 256))
				var next atomic.Int64
				run := func(n int64) {
					next.Store(0)
					var wg sync.WaitGroup
					for c := range callers {
						node := nodes[c%len(nodes)]
						wg.Go(func() {
							for i := next.Add(1); i <= n; i = next.Add(1) {
								rs, err := node.Propose(context.Background(), []*trivetpb.Command{put(fmt.Sprintf("key-%06d", i%100000), value)})
								if err != nil || rs[0].Problem != nil {
									b.Error(err, rs)
									return
								}
							}
						})
					}
					wg.Wait()
				}
				run(int64(callers)) // warm up until every member knows the leader
				b.ResetTimer()
				start, cpu := time.Now(), processTime()
				run(int64(b.N))
				b.ReportMetric(float64(b.N)/time.Since(start).Seconds(), "puts/s")
				b.ReportMetric(float64((processTime()-cpu).Nanoseconds())/1e3/float64(b.N), "cpu-us/put")
			})
		}
	}
}

// processTime returns the CPU time that this process has used.
func processTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
