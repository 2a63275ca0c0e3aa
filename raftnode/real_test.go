package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func put(key, value string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{
		Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value)},
	}}}}
}

func testLog(t testing.TB) *slog.Logger {
	if os.Getenv("TRIVET_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// realCluster starts n members on loopback, with real disks.
func realCluster(t testing.TB, n int, change func(*Config)) []*Node {
	return realClusterAt(t, testports.Block(t), n, change)
}

func realClusterAt(t testing.TB, firstPort, n int, change func(*Config)) []*Node {
	t.Helper()
	dir := t.TempDir()
	var peers []Peer
	var lns []net.Listener
	for i := range n {
		ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", firstPort+i))
		require.NoError(t, err)
		lns = append(lns, ln)
		peers = append(peers, Peer{ID: fmt.Sprintf("n%d", i+1), Addr: ln.Addr().String()})
	}
	nodes := make([]*Node, n)
	for i := range n {
		c := Config{
			ID: peers[i].ID, DataDir: filepath.Join(dir, peers[i].ID), PeerListener: lns[i],
			InitialCluster: peers, Logger: testLog(t),
		}
		if change != nil {
			change(&c)
		}
		node, err := Open(c)
		require.NoError(t, err)
		nodes[i] = node
	}
	t.Cleanup(func() {
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for _, n := range nodes {
			wg.Go(func() { n.Close(ctx) })
		}
		wg.Wait()
	})
	return nodes
}

func TestClusterOnRealDisksAndSocketsServesWritesAndReads(t *testing.T) {
	nodes := realCluster(t, 3, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	start := time.Now()
	for i, n := range nodes {
		rs, err := n.Propose(ctx, []*trivetpb.Command{put(fmt.Sprint("k", i), "v")})
		require.NoError(t, err)
		require.Nil(t, rs[0].Problem, "%v", rs[0].Problem)
		t.Log(n.ID(), time.Since(start))
	}
	for _, n := range nodes {
		p, err := n.AwaitRead(ctx, ReadOptions{})
		require.NoError(t, err)
		t.Log(p, n.Status())
		for i := range nodes {
			_, ok, _ := n.Store().Get(fmt.Append(nil, "k", i))
			require.True(t, ok)
		}
	}
	cs, err := nodes[0].Cluster(ctx)
	require.NoError(t, err)
	t.Logf("%+v", cs)
	closeCtx, c2 := context.WithTimeout(ctx, 5*time.Second)
	defer c2()
	for _, n := range nodes {
		if n.Status().Role == "leader" {
			start := time.Now()
			require.NoError(t, n.Close(closeCtx))
			t.Log("closed leader in", time.Since(start))
			break
		}
	}
}

func BenchmarkPropose(b *testing.B) {
	for _, kind := range []string{LogStoreWAL, LogStoreBoltDB} {
		for _, callers := range []int{1, 64, 256} {
			b.Run(fmt.Sprintf("%s/callers=%d", kind, callers), func(b *testing.B) {
				benchmarkPropose(b, callers, func(c *Config) { c.LogStore = kind })
			})
		}
	}
}

// BenchmarkProposeUnderTLS compares writes with and without TLS between members.
func BenchmarkProposeUnderTLS(b *testing.B) {
	for _, callers := range []int{1, 64, 256} {
		for _, secured := range []bool{false, true} {
			b.Run(fmt.Sprintf("callers=%d/tls=%v", callers, secured), func(b *testing.B) {
				made := newTestCerts(b)
				benchmarkPropose(b, callers, func(c *Config) {
					if secured {
						c.PeerTLS = made.of(c.ID)
					}
				})
			})
		}
	}
}

// benchmarkPropose writes on the leader.
func benchmarkPropose(b *testing.B, callers int, change func(*Config)) {
	nodes := realCluster(b, 3, change)
	ctx := context.Background()
	nodes[0].Propose(ctx, []*trivetpb.Command{put("k", "v")})
	leader := nodes[0]
	for _, n := range nodes {
		if n.Status().Role == "leader" {
			leader = n
		}
	}
	value := string(make([]byte, 256))
	before := processorTime(b)
	b.ResetTimer()
	var wg sync.WaitGroup
	for c := range callers {
		wg.Go(func() {
			for i := c; i < b.N; i += callers {
				rs, err := leader.Propose(ctx, []*trivetpb.Command{put(fmt.Sprintf("key-%026d", i%100000), value)})
				if err != nil || rs[0].Problem != nil {
					b.Error(err, rs)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	b.ReportMetric(float64((processorTime(b)-before).Nanoseconds())/float64(b.N), "cpu-ns/op")
}

// processorTime returns this process's CPU time, which is more reliable than elapsed time on a shared machine.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkReadAfterWrite measures a linearizable read on a follower after a write on the leader of an idle
// cluster.
func BenchmarkReadAfterWrite(b *testing.B) { benchmarkReadAfterWrite(b, nil) }

// BenchmarkReadUnderTLS compares that read with and without TLS.
func BenchmarkReadUnderTLS(b *testing.B) {
	for _, secured := range []bool{false, true} {
		b.Run(fmt.Sprintf("tls=%v", secured), func(b *testing.B) {
			made := newTestCerts(b)
			benchmarkReadAfterWrite(b, func(c *Config) {
				if secured {
					c.PeerTLS = made.of(c.ID)
				}
			})
		})
	}
}

// BenchmarkLagAfterWrite measures how long after a write on the leader of an idle cluster a follower has it, if nobody waits for it there.
func BenchmarkLagAfterWrite(b *testing.B) {
	for _, closely := range []bool{false, true} {
		b.Run(fmt.Sprintf("closely=%v", closely), func(b *testing.B) {
			benchmarkAfterWrite(b, nil, func(follower *Node, revision uint64) error {
				if closely {
					follower.FollowClosely() // for the writes after the first
				}
				for follower.store.Revision() < revision { // AwaitRevision would ask the leader
					if err := follower.AwaitApplied(b.Context(), follower.store.Index()+1); err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
}

func benchmarkReadAfterWrite(b *testing.B, change func(*Config)) {
	benchmarkAfterWrite(b, change, func(follower *Node, _ uint64) error {
		_, err := follower.AwaitRead(context.Background(), ReadOptions{})
		return err
	})
}

// benchmarkAfterWrite measures await, which returns once the follower has the revision of a write on the leader.
func benchmarkAfterWrite(b *testing.B, change func(*Config), await func(follower *Node, revision uint64) error) {
	nodes := realCluster(b, 3, change)
	ctx := context.Background()
	_, err := nodes[0].AwaitRead(ctx, ReadOptions{})
	require.NoError(b, err)
	leader, follower := nodes[0], nodes[1]
	for i, n := range nodes {
		if n.Status().Role == "leader" {
			leader, follower = n, nodes[(i+1)%3]
		}
	}
	var took []time.Duration
	for i := 0; b.Loop(); i++ {
		rs, err := leader.Propose(ctx, []*trivetpb.Command{put("k", fmt.Sprint(i))})
		if err != nil || rs[0].Problem != nil {
			b.Fatal(err, rs)
		}
		start := time.Now()
		if err := await(follower, rs[0].Revision); err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(start))
		if item, _, _ := follower.Store().Get([]byte("k")); string(item.Value) != fmt.Sprint(i) {
			b.Fatalf("the read after write %d has %q", i, item.Value)
		}
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
}

// BenchmarkFailover measures the time from the leader's failure until the others accept a write.
func BenchmarkFailover(b *testing.B) {
	for _, secured := range []bool{false, true} {
		b.Run(fmt.Sprintf("tls=%v", secured), func(b *testing.B) {
			made := newTestCerts(b)
			var took []time.Duration
			for b.Loop() {
				nodes := realCluster(b, 3, func(c *Config) {
					if secured {
						c.PeerTLS = made.of(c.ID)
					}
				})
				require.Nil(b, simPut(nodes[0], "k", "v", 20*time.Second))
				for nodes[0].store.Level() < store.Level { // the members' keys are pinned after that
					time.Sleep(10 * time.Millisecond)
				}
				time.Sleep(2500 * time.Millisecond) // until there are spare streams
				var others []*Node
				var leader *Node
				for _, n := range nodes {
					if n.proposer.Leading() != nil {
						leader = n
					} else {
						others = append(others, n)
					}
				}
				start := time.Now()
				leader.fail(errors.New("the leader is gone"))
				require.Nil(b, simPut(others[0], "k", "w", 20*time.Second))
				took = append(took, time.Since(start))
				ctx, cancel := context.WithCancel(context.Background())
				cancel()
				for _, n := range nodes {
					n.Close(ctx)
				}
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "p50-ms")
			b.ReportMetric(float64(took[len(took)*3/4].Microseconds())/1000, "p75-ms")
		})
	}
}
