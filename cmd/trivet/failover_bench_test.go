package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// This benchmark measures how long writes are unavailable when the leader fails:
//
//	go test -run '^$' -bench Failover -benchtime 20x ./cmd/trivet
//
// It runs three `trivet serve` processes and sixteen closed-loop writers of plain HTTP PUTs. A run's gap is the
// longest interval without any acknowledgment that overlaps the 100 ms after the signal or, for SIGTERM, the
// time until the process exits. p50, p99 and max are over the runs. usual-ms is the baseline: the median of the
// longest intervals in the 100 ms before the signal.
//
//   - kill: SIGKILL and a restart. The writers use the two followers.
//   - stop: SIGSTOP, then SIGCONT. The writers use the two followers.
//   - term: SIGTERM. The writers use all three members, and move to the next on `Connection: close`.
//
// failed counts unacknowledged requests. TRIVET_LOG_LEVEL=debug prints the members' logs for each run.
func BenchmarkFailover(b *testing.B) {
	for _, how := range []string{"kill", "stop", "term"} {
		b.Run(how, func(b *testing.B) {
			c := startTestCluster(b)
			var gaps, usual []time.Duration
			failed := int64(0)
			b.ResetTimer()
			for range b.N {
				r := c.run(how)
				gaps, usual = append(gaps, r.gap), append(usual, r.usual)
				failed += r.failed
			}
			b.StopTimer()
			rank := func(d []time.Duration, q float64) float64 {
				slices.Sort(d)
				return float64(d[min(int(q*float64(len(d))), len(d)-1)].Microseconds()) / 1000
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rank(gaps, 0.50), "p50-ms")
			b.ReportMetric(rank(gaps, 0.99), "p99-ms")
			b.ReportMetric(rank(gaps, 1), "max-ms")
			b.ReportMetric(rank(usual, 0.50), "usual-ms")
			b.ReportMetric(float64(failed), "failed")
		})
	}
}

const benchWriters = 16

// benchRun holds the measurements of one run.
type benchRun struct {
	gap, usual    time.Duration
	acked, failed int64
}

// run injects one leader failure and measures it.
func (c *testCluster) run(how string) (r benchRun) {
	victim := c.leader()
	var urls []string
	for i := range c.nodes {
		if i != victim || how == "term" {
			urls = append(urls, c.url(i))
		}
	}
	var (
		wg   sync.WaitGroup
		acks [benchWriters][]time.Time
		bad  atomic.Int64
		good atomic.Int64
		done = make(chan struct{})
		pool = &http.Transport{MaxIdleConnsPerHost: benchWriters}
	)
	defer pool.CloseIdleConnections()
	for w := range acks {
		wg.Go(func() {
			for i, at := 0, w; ; i++ {
				select {
				case <-done:
					return
				default:
				}
				req, _ := http.NewRequest(http.MethodPut, fmt.Sprintf("%s/v1/kv/failover/%d/%d", urls[at%len(urls)], w, i%100),
					bytes.NewReader(make([]byte, 256)))
				resp, err := pool.RoundTrip(req)
				if err == nil {
					_, err = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				switch {
				case err != nil || resp.StatusCode/100 != 2:
					if bad.Add(1) == 1 {
						c.tb.Logf("%s: %v %v", how, resp, err)
					}
					time.Sleep(time.Millisecond)
					at++
				default:
					acks[w] = append(acks[w], time.Now())
					good.Add(1)
					if resp.Close {
						at++
					}
				}
			}
		})
	}
	enough := func(n int64) {
		target := good.Load() + n
		if err := poll(func() bool { return good.Load() > target }); err != nil {
			c.tb.Fatalf("writes do not go through: %v", err)
		}
	}
	enough(500)
	began := time.Now()
	c.process(victim).Signal(map[string]syscall.Signal{"kill": syscall.SIGKILL, "stop": syscall.SIGSTOP, "term": syscall.SIGTERM}[how])
	over := began.Add(100 * time.Millisecond)
	if how != "stop" {
		if status, err := c.process(victim).ended(); err != nil || (how == "term" && status != 0) {
			c.tb.Errorf("ended with %d, %v:\n%s", status, err, c.process(victim).Output())
		}
		if how == "term" {
			over = time.Now()
		}
	}
	enough(1000)
	close(done)
	wg.Wait()
	if how == "stop" {
		c.process(victim).Signal(syscall.SIGCONT)
	} else {
		c.start(victim)
	}
	c.await(victim)
	all := slices.Concat(acks[:]...)
	slices.SortFunc(all, time.Time.Compare)
	for i := 1; i < len(all); i++ {
		switch gap := all[i].Sub(all[i-1]); {
		case all[i].Before(began.Add(-100 * time.Millisecond)):
		case all[i].Before(began):
			r.usual = max(r.usual, gap)
		case all[i-1].Before(over):
			r.gap = max(r.gap, gap)
		}
	}
	r.acked, r.failed = int64(len(all)), bad.Load()
	if os.Getenv("TRIVET_LOG_LEVEL") != "" { // print the logs that explain the gap
		fmt.Fprintf(os.Stderr, "%s at %s: %+v\n", how, began.UTC().Format("05.000"), r)
		for _, m := range c.nodes {
			fmt.Fprintln(os.Stderr, m.Process().Output())
		}
	}
	return r
}
