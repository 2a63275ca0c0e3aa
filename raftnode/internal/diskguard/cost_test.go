package diskguard_test

import (
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/cputime"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// BenchmarkSnapshotCost compares the CPU time of one snapshot and its verification with that of the writes that make it due by default.
// This is the worst case for snapshots: uniform overwrites leave no piece to copy, and writes are batched, without HTTP or replication.
func BenchmarkSnapshotCost(b *testing.B) {
	for _, shape := range []struct {
		name             string
		keys, valueBytes int
		indexed          bool
	}{
		{"keys=1M", 1e6, 64, false}, {"keys=4M", 4e6, 64, false}, {"keys=10M", 10e6, 64, false},
		{"documents", 200_000, 1000, true}, {"large", 10_000, 16_000, false},
	} {
		b.Run(shape.name, func(b *testing.B) {
			n, err := raftnode.Open(raftnode.Config{
				ID: "n1", DataDir: b.TempDir(), PeerAddr: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:1",
				InitialCluster: []raftnode.Peer{{ID: "n1", Addr: "127.0.0.1:1"}},
				SnapshotBytes:  1 << 40, DiskTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler),
			})
			require.NoError(b, err)
			defer n.Close(b.Context())
			if shape.indexed {
				spec := &trivetpb.IndexSpec{Name: "id", Prefix: []byte("key/"), Fields: []*trivetpb.IndexField{{Field: "/id"}}}
				require.Eventually(b, func() bool { return n.Store().Level() == store.Level }, time.Minute, time.Millisecond)
				results, err := n.Propose(b.Context(), []*trivetpb.Command{{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}})
				require.NoError(b, err)
				require.Nil(b, results[0].Problem)
			}
			keys, source := shape.keys, rand.NewChaCha8([32]byte{})
			batch := make([]*trivetpb.Command, min(500, 500_000/shape.valueBytes))
			random := make([]byte, 16<<20)
			source.Read(random)
			text := hex.AppendEncode(nil, random)
			write := func(key func(i int) int) {
				for i := range batch {
					value := text[source.Uint64()%uint64(len(text)-shape.valueBytes):][:shape.valueBytes]
					if shape.indexed {
						value = fmt.Appendf(nil, `{"id":"%s","text":"%s"}`, value[:16], value[16:])
					}
					put := &trivetpb.PutOp{Key: fmt.Appendf(nil, "key/%028d", key(i)), Value: value}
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
			var writes, snapshots, verified float64
			for b.Loop() {
				writes += cpuSeconds(func() {
					for end := n.Stats().BytesSinceSnapshot + raftnode.DefaultSnapshotBytes; n.Stats().BytesSinceSnapshot < end; {
						write(func(int) int { return int(source.Uint64() % uint64(keys)) })
					}
				})
				view, err := n.Store().View(0)
				require.NoError(b, err)
				snapshots += cpuSeconds(func() { require.NoError(b, view.WriteSnapshot(io.Discard)) })
				verified += cpuSeconds(func() { require.NoError(b, n.Store().WriteVerified(io.Discard, view.WriteSnapshot)) })
				view.Close()
			}
			b.ReportMetric(writes/float64(b.N), "write-cpu-s/op")
			b.ReportMetric(snapshots/float64(b.N), "snapshot-cpu-s/op")
			b.ReportMetric(100*(verified-snapshots)/(writes+verified), "verify-%")
			b.ReportMetric(float64(n.Store().Stats().Bytes>>20), "state-MiB")
		})
	}
}
