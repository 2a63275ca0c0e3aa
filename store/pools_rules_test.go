package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

// TestPoolInvariantsUnderRandomHistories runs random histories on two stores, with instances that join, drain, die
// and are suspended. One of the stores is sometimes restored from a snapshot of the other.
func TestPoolInvariantsUnderRandomHistories(t *testing.T) {
	seeds := longtest.Size[uint64](4, 40)
	if n, err := strconv.ParseUint(os.Getenv("TRIVET_POOL_SEEDS"), 10, 64); err == nil {
		seeds = n
	}
	for seed := range seeds {
		checkPoolHistory(t, seed, 150)
	}
}

func checkPoolHistory(t *testing.T, seed uint64, steps int) {
	r := rand.New(rand.NewPCG(seed, 24))
	n := 1 + r.IntN(40)
	put := putPool("b", uint32(n))
	put.GetPoolPut().Moves, put.GetPoolPut().SettleMs = uint32(1+r.IntN(8)), new([]uint64{0, 300, 1000}[r.IntN(3)])
	stores := [2]*Store{New(), New()}
	do := func(clock uint64, c *trivetpb.Command) *trivetpb.Result {
		t.Helper()
		data, err := (&trivetpb.Entry{ClockMs: clock, Commands: []*trivetpb.Command{c}}).MarshalVT()
		require.NoError(t, err)
		var first *trivetpb.Result
		for _, s := range stores {
			e := &trivetpb.Entry{}
			require.NoError(t, e.UnmarshalVT(data))
			result := apply(t, s, e)[0]
			if first != nil {
				requireResult(t, first, result, c)
			}
			first = result
			if s.Index()%8 == 0 {
				requireSound(t, s, true)
			}
		}
		require.Equal(t, stores[0].Stats(), stores[1].Stats(), "seed %d", seed)
		return first
	}
	for _, s := range stores {
		apply(t, s, levelEntry(levels.Undrain))
	}
	require.Nil(t, do(0, put).Problem)

	// The ownerships that instances believe they hold, including long-suspended ones.
	claims := map[[2]uint64]string{}
	var believed [][2]uint64
	newest := make([]uint64, n)
	clock := uint64(0)
	joined := map[string]uint64{} // leases
	for step := range steps {
		s := stores[0]
		all, _ := s.PoolInstances("b")
		any := func() InstanceInfo {
			if len(all) == 0 {
				return InstanceInfo{ID: "nobody"}
			}
			return all[r.IntN(len(all))]
		}
		clock += uint64(r.IntN(100))
		switch k := r.IntN(100); {
		case k < 15:
			id := fmt.Sprint("i", r.IntN(30))
			c := join("b", id, fmt.Sprint("h:", 1+r.IntN(30)))
			c.GetPoolJoin().Weight = []uint32{1, 1, 1, 2, 5}[r.IntN(5)]
			c.GetPoolJoin().Replace = r.IntN(2) == 0
			if res := do(clock, c); res.Problem == nil {
				joined[id] = res.GetPool().Lease
			}
		case k < 20:
			do(clock, drainInstance("b", any().ID, 0))
		case k < 22:
			// Undraining an instance that is still releasing may exceed the limit on moves.
			if in := any(); in.Releasing == 0 {
				do(clock, undrainInstance("b", in.ID))
			}
		case k < 24:
			do(clock, leavePool("b", any().ID, 0))
		case k < 27:
			do(clock, revoke(any().Lease))
		case k < 40:
			do(clock, keepAlive(any().Lease))
		case k < 45:
			clock += uint64(r.IntN(3000))
			do(clock, expire())
		case k < 70: // an instance releases what was requested
			owned, _ := s.PoolOwnerships("b")
			var asked []OwnershipInfo
			for _, o := range owned {
				if o.Releasing && r.IntN(2) == 0 {
					asked = append(asked, o)
				}
			}
			if len(asked) > 0 {
				require.Nil(t, do(clock, releaseAll("b", asked...)).Problem)
			}
		case k < 75 && step%3 == 0:
			stores[1] = restored(t, s)
		case len(believed) > 0: // an instance writes under the ownership that it believes it holds
			c := believed[r.IntN(len(believed))]
			owner, _, _ := s.PoolOwner("b", int(c[0]))
			res := do(clock, owning(opCommand(putOp(fmt.Sprint("k", c[0]), claims[c])), "b", uint32(c[0]), c[1]))
			require.Equal(t, owner.Token != c[1], res.Problem != nil, "a write of %s", claims[c])
		}
		owned, _ := s.PoolOwnerships("b")
		ready, moving := 0, 0
		all, _ = s.PoolInstances("b")
		for _, in := range all {
			if in.State == InstanceReady {
				ready++
				moving += in.Releasing
			}
		}
		if ready > 0 {
			require.Len(t, owned, n, "seed %d, step %d: a partition is free, though somebody could have it", seed, step)
		}
		require.LessOrEqual(t, moving, int(put.GetPoolPut().Moves))
		for _, o := range owned {
			require.GreaterOrEqual(t, o.Token, newest[o.Partition], "a fencing token went back")
			newest[o.Partition] = o.Token
			claim := [2]uint64{uint64(o.Partition), o.Token}
			if was, known := claims[claim]; known {
				require.Equal(t, was, o.Owner, "an ownership went from one to another")
				continue
			}
			claims[claim] = o.Owner
			believed = append(believed, claim)
		}
		requirePublished(t, s, "b")
	}

	// Finally, all instances comply. The pool must then be balanced by weight, and stable.
	s := stores[0]
	all, _ := s.PoolInstances("b")
	for _, in := range all {
		do(clock, keepAlive(in.Lease))
	}
	do(clock+1000, expire())
	handOver(t, s, "b")
	all, _ = s.PoolInstances("b")
	total := 0
	for _, in := range all {
		if in.State == InstanceReady {
			total += in.Weight
		}
	}
	for _, in := range all {
		if in.State == InstanceReady {
			least := n * in.Weight / total
			require.Contains(t, []int{least, least + 1}, in.Partitions, "seed %d: %s of weight %d of %d", seed, in.ID, in.Weight, total)
		} else {
			require.Equal(t, InstanceDrained, in.State)
		}
	}
}

// requirePublished checks that a pool's keys match its state.
func requirePublished(t *testing.T, s *Store, pool string) {
	t.Helper()
	want := map[string]string{pools.SettingsKey(pool): ""}
	all, _ := s.PoolInstances(pool)
	leases, newest := map[string]uint64{}, map[string]uint64{}
	owned, _ := s.PoolOwnerships(pool)
	for _, o := range owned {
		newest[o.Owner] = max(newest[o.Owner], o.Token)
	}
	for _, in := range all {
		leases[in.ID] = in.Lease
		want[pools.InstanceKey(pool, in.ID)] = fmt.Sprintf(`{"address":%q,"weight":%d,"zone":%q,"state":%q,"partitions":%d,"releasing":%d,"newest":%d,"token":%d,"lease":%d}`,
			in.Address, in.Weight, in.Zone, in.State, in.Partitions, in.Releasing, newest[in.ID], in.Token, in.Lease)
	}
	for _, o := range owned {
		state := "owned"
		if o.Releasing {
			state = "releasing"
		}
		want[pools.PartitionKey(pool, o.Partition)] = fmt.Sprintf(`{"owner":%q,"token":%d,"state":%q}`, o.Owner, o.Token, state)
	}
	got := map[string]string{}
	v, err := s.View(0)
	require.NoError(t, err)
	defer v.Close()
	for i := range v.Range(PrefixRange([]byte("pools/"+pool+"/")), RangeOptions{}) {
		got[i.Key] = string(i.Value)
		switch {
		case i.Key == pools.SettingsKey(pool):
			got[i.Key] = ""
			require.Zero(t, i.Lease)
		case strings.Contains(i.Key, "/instances/"):
			require.Equal(t, leases[i.Key[len(pools.InstanceKey(pool, "")):]], i.Lease)
		}
	}
	require.Equal(t, want, got)
}

// From 2 to 20 and back to 2 instances, no more partitions move than an even balance needs.
func TestPartitionMovesAreMinimal(t *testing.T) {
	s := pooled(t, 256)
	clock := uint64(0)
	settle := func() int {
		clock += 1000
		at(t, s, clock, expire())
		return handOver(t, s, "b")
	}
	for i := range 2 {
		fine(t, s, clock, join("b", fmt.Sprint(i), fmt.Sprint("h:", i+1)))
	}
	require.Equal(t, 128, settle())
	for i := 2; i < 20; i++ {
		fine(t, s, clock, join("b", fmt.Sprint(i), fmt.Sprint("h:", i+1)))
	}
	// The two old instances keep at most 13 each; all others must move.
	require.Equal(t, 256-2*13, settle())
	moved := 0
	for i := 2; i < 20; i++ {
		in, _, _ := s.PoolInstance("b", fmt.Sprint(i))
		fine(t, s, clock, drainInstance("b", in.ID, 0))
		n := handOver(t, s, "b")
		require.Equal(t, in.Partitions, n, "no more than it has")
		moved += n
		fine(t, s, clock, leavePool("b", in.ID, 0))
	}
	require.Zero(t, settle())
	require.Equal(t, "0=128 1=128", shares(s, "b"))
	t.Logf("%d moved as 18 left", moved)
}

func BenchmarkAThousandJoin(b *testing.B) {
	for b.Loop() {
		s := New()
		apply(b, s, levelEntry(levels.Pools))
		apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{putPool("b", 256)}})
		for i := range 1000 {
			apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{join("b", fmt.Sprint(i), fmt.Sprint("h:", i+1))}})
		}
	}
}
