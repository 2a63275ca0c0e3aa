package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
)

// cacheTraffic generates commands that keep a small store full of indexed, expiring and evictable documents.
type cacheTraffic struct {
	*rand.Rand
	s      *Store
	unixMS uint64
}

func (g cacheTraffic) prefix() string { return []string{"a/", "a/b/", "b/", "c/"}[g.IntN(4)] }

func (g cacheTraffic) key() string { return fmt.Sprint(g.prefix(), g.IntN(40)) }

func (g cacheTraffic) op() *trivetpb.Op {
	key := g.key()
	switch g.IntN(16) {
	case 0:
		return deleteRangeOp(key, key+"9")
	case 1:
		return touchFor(key, 1000)
	case 2:
		return patchOp(key, fmt.Sprintf(`{"more":%q}`, strings.Repeat("x", g.IntN(900))))
	case 3:
		op := enqueueOp("q", strings.Repeat("x", g.IntN(500)), 0)
		op.GetEnqueue().Unique, op.GetEnqueue().Replace = fmt.Append(nil, g.IntN(3)), true
		return op
	case 4:
		return deleteUniqueOp(fmt.Sprint(g.IntN(3)))
	}
	op := putOp(key, fmt.Sprintf(`{"n":%d,"pad":%q}`, g.IntN(5), strings.Repeat("x", g.IntN(1<<g.IntN(12)))))
	put := op.GetPut()
	switch put.Evictable = g.IntN(5) > 0; g.IntN(8) {
	case 0:
		put.TtlMs = 1000
	case 1:
		put.ExpiresAtMs = g.unixMS + g.Uint64N(300) - 50
	case 2:
		put.Value, put.KeepValue, put.KeepLease = nil, true, true
	}
	return op
}

func (g cacheTraffic) command(t *testing.T) *trivetpb.Command {
	switch g.IntN(24) {
	case 0:
		c := quotaCommand(g.prefix(), []uint64{0, 3000, 10_000, 1 << 20}[g.IntN(4)])
		c.GetQuotaSet().Indexes = new(g.IntN(2) == 0)
		return c
	case 1:
		return []*trivetpb.Command{dropIndex("n"), createIndex(decimalIndex("n", false, "/n")), createIndex(decimalIndex("n", false, "/n"))}[g.IntN(3)]
	case 2, 3:
		return expire()
	case 8, 9, 10:
		return readReport(g.key(), g.key(), g.key(), g.key(), g.key(), g.key())
	case 4, 5, 6, 7:
		txn := txnOp(g.op(), g.op(), g.op())
		if page, p := view(t, g.s, 0).Query("n", IndexQuery{Check: true, NoCount: true, Limit: 2}); p == nil {
			txn.GetTxn().If = []*trivetpb.Compare{page.Check}
		}
		return opCommand(txn)
	}
	return opCommand(g.op())
}

// The order of eviction, the totals of evictable keys and the jobs by unique key are not in a snapshot.
func TestAMemberThatLoadsSnapshotsEvictsLikeOneThatDoesNot(t *testing.T) {
	for seed := range uint64(longtest.Size(2, 6)) {
		g := cacheTraffic{rand.New(rand.NewPCG(seed, 12)), storeWithQuota(t, 30_000), 1_000_000}
		loaded := restored(t, g.s)
		for step := range uint64(400) {
			g.s.eagerWork, loaded.eagerWork = seed%2*defaultEagerWork, seed%2*defaultEagerWork
			g.unixMS += 20
			entry := &trivetpb.Entry{ClockMs: 20 * step, UnixMs: g.unixMS}
			for range 1 + g.IntN(4) {
				entry.Commands = append(entry.Commands, g.command(t))
			}
			others := apply(t, loaded, entry)
			for i, result := range apply(t, g.s, entry) {
				require.True(t, proto.Equal(result, others[i]), "seed %d, step %d: %v and %v", seed, step, result, others[i])
			}
			require.Equal(t, []uint64{g.s.Stats().Hash, g.s.Work()}, []uint64{loaded.Stats().Hash, loaded.Work()}, "seed %d, step %d", seed, step)
			requireEvictablesSound(t, g.s.state)
			if last := entry.Commands[len(entry.Commands)-1].GetOp().GetPut(); last != nil && !last.Evictable &&
				strings.HasPrefix(others[len(others)-1].Problem.GetDetail(), "the store would hold") {
				require.LessOrEqual(t, g.s.state.totals.evictables, 1, "a write was refused although keys could be evicted")
			}
			if step%10 == 0 {
				loaded = restored(t, loaded)
			}
		}
		settleEvictions(t, g.s)
		requireDerivedSound(t, g.s.state)
		require.Greater(t, g.s.WorkStats().Evictions, uint64(50))
	}
}
