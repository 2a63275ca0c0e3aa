package blackbox

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// BenchmarkAThousandJoin has a thousand instances join a pool at the same time, while others write,
// and compares how long a write takes before, during and after that.
func BenchmarkAThousandJoin(b *testing.B) {
	cluster := trivettest.Start(b)
	ctx := b.Context()
	other := open(b, cluster.Config())
	p := other.Pool("b")
	_, err := p.Create(ctx, client.PoolSettings{TTL: time.Minute})
	require.NoError(b, err)
	// writes measures writes, one after the other in each of four goroutines, until stop is closed.
	writes := func(stop <-chan struct{}) (p50, p99 time.Duration) {
		var all []time.Duration
		var mu sync.Mutex
		var wg sync.WaitGroup
		for w := range 4 {
			wg.Go(func() {
				var took []time.Duration
				for {
					select {
					case <-stop:
						mu.Lock()
						all = append(all, took...)
						mu.Unlock()
						return
					default:
					}
					began := time.Now()
					if _, err := other.Put(ctx, fmt.Sprint("k", w), nil); err != nil {
						b.Error(err)
					}
					took = append(took, time.Since(began))
				}
			})
		}
		wg.Wait()
		slices.Sort(all)
		return all[len(all)/2], all[len(all)*99/100]
	}
	after := func(d time.Duration) <-chan struct{} {
		ctx, cancel := context.WithTimeout(ctx, d)
		b.Cleanup(cancel)
		return ctx.Done()
	}
	for b.Loop() {
		quiet50, quiet99 := writes(after(2 * time.Second))
		// The instances are in another process with the lowest priority, because in reality a
		// thousand instances run on other machines.
		joining := exec.Command("nice", "-n", "19", os.Args[0], "-test.run", "^TestChildProcessForPoolJoinBenchmark$", "-test.v")
		joining.Env = append(os.Environ(), "TRIVET_TEST_JOIN="+strings.Join(cluster.Endpoints(), ","))
		stay, err := joining.StdinPipe()
		require.NoError(b, err)
		said, err := joining.StdoutPipe()
		require.NoError(b, err)
		require.NoError(b, joining.Start())
		lines := bufio.NewScanner(said)
		await := func(word string) {
			for lines.Scan() && lines.Text() != word {
			}
			require.NoError(b, lines.Err())
		}
		await("ready")
		joined := make(chan struct{})
		began := time.Now()
		_, err = io.WriteString(stay, "go\n")
		require.NoError(b, err)
		go func() {
			defer close(joined)
			await("joined")
		}()
		join50, join99 := writes(joined)
		took := time.Since(began)
		move50, move99 := writes(after(4 * time.Second))
		b.ReportMetric(float64(took.Milliseconds()), "join-ms")
		for name, d := range map[string]time.Duration{
			"quiet-p50-µs": quiet50, "quiet-p99-µs": quiet99, "join-p50-µs": join50, "join-p99-µs": join99, "move-p50-µs": move50, "move-p99-µs": move99,
		} {
			b.ReportMetric(float64(d.Microseconds()), name)
		}
		info, err := p.Describe(ctx)
		require.NoError(b, err)
		b.Logf("%d instances, %d partitions owned, %d on their way", info.InstanceCount, info.Owned, info.Releasing)
		require.NoError(b, stay.Close())
		await("")
		require.NoError(b, joining.Wait())
		require.NoError(b, p.Delete(ctx, true))
	}
}

// TestChildProcessForPoolJoinBenchmark is the other process of BenchmarkAThousandJoin.
func TestChildProcessForPoolJoinBenchmark(t *testing.T) {
	endpoints := os.Getenv("TRIVET_TEST_JOIN")
	if endpoints == "" {
		t.Skip("it is for BenchmarkAThousandJoin")
	}
	var clients []*client.Client
	for range 50 {
		c := open(t, client.Config{Endpoints: strings.Split(endpoints, ",")})
		_, err := c.Pools(t.Context())
		require.NoError(t, err)
		clients = append(clients, c)
	}
	fmt.Println("ready")
	told := bufio.NewScanner(os.Stdin)
	require.True(t, told.Scan())
	var wg sync.WaitGroup
	for i := range 1000 {
		wg.Go(func() {
			_, err := clients[i%len(clients)].Pool("b").Join(t.Context(), client.Instance{Address: fmt.Sprintf("10.0.%d.%d:80", i/250, i%250+1)})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	fmt.Println("joined")
	for told.Scan() {
	}
}
