package diskguard_test

import (
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/cputime"
	"trivet/raftnode"
	"trivet/trivetpb"
)

// BenchmarkSnapshotCost compares the CPU time of one snapshot with that of the writes that make it due by default. This is
// the worst case for snapshots: keys are small, uniform overwrites leave no piece to copy, and writes are batched, without HTTP.
func BenchmarkSnapshotCost(b *testing.B) {
	for _, millions := range []int{1, 4, 10} {
		b.Run(fmt.Sprintf("keys=%dM", millions), func(b *testing.B) {
			n, err := raftnode.Open(raftnode.Config{
				ID: "n1", DataDir: b.TempDir(), PeerAddr: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:1",
				InitialCluster: []raftnode.Peer{{ID: "n1", Addr: "127.0.0.1:1"}},
				SnapshotBytes:  1 << 40, DiskTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler),
			})
			require.NoError(b, err)
			defer n.Close(b.Context())
			keys, source := millions*1e6, rand.NewChaCha8([32]byte{})
			batch := make([]*trivetpb.Command, 500)
			write := func(key func(i int) int) {
				for i := range batch {
					var value [32]byte
					source.Read(value[:])
					put := &trivetpb.PutOp{Key: fmt.Appendf(nil, "key/%028d", key(i)), Value: fmt.Appendf(nil, "%x", value)}
					batch[i] = &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}}}
				}
				results, err := n.Propose(b.Context(), batch)
				require.NoError(b, err)
				require.Nil(b, results[0].Problem)
			}
			for first := 0; first < keys; first += len(batch) {
				write(func(i int) int { return first + i })
			}
			cpuSeconds := func(f func()) float64 {
				runtime.GC()
				before, _ := cputime.Used()
				f()
				after, _ := cputime.Used()
				return (after - before).Seconds()
			}
			var writes, snapshots float64
			for b.Loop() {
				writes += cpuSeconds(func() {
					for end := n.Stats().BytesSinceSnapshot + raftnode.DefaultSnapshotBytes; n.Stats().BytesSinceSnapshot < end; {
						write(func(int) int { return int(source.Uint64() % uint64(keys)) })
					}
				})
				snapshots += cpuSeconds(func() {
					view, err := n.Store().View(0)
					require.NoError(b, err)
					defer view.Close()
					require.NoError(b, view.WriteSnapshot(io.Discard))
				})
			}
			b.ReportMetric(writes/float64(b.N), "write-cpu-s/op")
			b.ReportMetric(snapshots/float64(b.N), "snapshot-cpu-s/op")
			b.ReportMetric(float64(n.Store().Stats().Bytes>>20), "state-MiB")
		})
	}
}
