package partitions

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// owners returns how many partitions each instance has.
func owners(parts []Ownership) map[uint64]int {
	n := map[uint64]int{}
	for _, x := range parts {
		n[x.Owner]++
	}
	return n
}

// settle assigns and moves partitions until nothing changes, as the state machine does with the ends of handovers. It
// returns how many moved.
func settle(t *testing.T, parts []Ownership, ready []Instance, moves int) (moved int) {
	token := uint64(1)
	for _, x := range parts {
		token = max(token, x.Token+1)
	}
	for {
		Assign(parts, slices.Clone(ready), func(i int, to uint64) {
			parts[i] = Ownership{Owner: to, Token: token}
			token++
		})
		release, more := Release(parts, slices.Clone(ready), moves)
		require.LessOrEqual(t, len(release), moves)
		if len(release) == 0 {
			require.False(t, more)
			return moved
		}
		for _, i := range release {
			parts[i] = Ownership{}
		}
		moved += len(release)
	}
}

func TestPartitionsAreBalancedByWeightWithTheFewestMoves(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		parts := make([]Ownership, 1+r.IntN(300))
		var ready []Instance
		for token := uint64(1); token <= 12; token++ {
			// An instance joins, leaves, or has another weight.
			switch {
			case r.IntN(3) > 0 || len(ready) == 0:
				ready = append(ready, Instance{Token: token, Weight: 1 + r.Uint64N(4)})
			case r.IntN(2) == 0:
				gone := r.IntN(len(ready))
				for i, x := range parts {
					if x.Owner == ready[gone].Token {
						parts[i] = Ownership{}
					}
				}
				ready = slices.Delete(ready, gone, gone+1)
			default:
				ready[r.IntN(len(ready))].Weight = 1 + r.Uint64N(4)
			}
			if len(ready) == 0 {
				continue
			}
			before := owners(parts)
			moved := settle(t, parts, ready, 1+r.IntN(20))
			after := owners(parts)
			require.Zero(t, after[0], "a partition has no owner")
			var weights uint64
			for _, in := range ready {
				weights += in.Weight
			}
			above := 0
			for _, in := range ready {
				exact := float64(len(parts)) * float64(in.Weight) / float64(weights)
				require.InDelta(t, exact, after[in.Token], 1, "share of an instance with weight %d of %d", in.Weight, weights)
				above += max(0, before[in.Token]-after[in.Token])
			}
			require.Equal(t, above, moved, "a partition moved that need not")
		}
	}
}

func TestReleasePicksTheMostRecentlyAssignedPartitionsFirst(t *testing.T) {
	parts := []Ownership{{Owner: 1, Token: 7}, {Owner: 1, Token: 9}, {Owner: 1, Token: 3}, {Owner: 1, Token: 5}}
	ready := []Instance{{Token: 1, Weight: 1}, {Token: 2, Weight: 1}}
	release, more := Release(parts, slices.Clone(ready), 1)
	require.Equal(t, []int{1}, release)
	require.True(t, more)
	release, more = Release(parts, slices.Clone(ready), 2)
	require.Equal(t, []int{1, 0}, release)
	require.False(t, more)
	parts[1].DeadlineMS = 1 // its handover is in progress
	release, more = Release(parts, slices.Clone(ready), 1)
	require.Empty(t, release)
	require.True(t, more)
}

func TestAssignLeavesPartitionsUnownedWithoutAReadyInstance(t *testing.T) {
	Assign(make([]Ownership, 3), nil, func(int, uint64) { t.Error("given to nobody") })
}

// Members of other releases must compute the same assignments, so a change here needs a feature level.
func TestAssignmentsMatchEarlierReleases(t *testing.T) {
	ready := []Instance{{Token: 2, Weight: 3}, {Token: 5, Weight: 1}, {Token: 8, Weight: 2}, {Token: 9, Weight: 1}}
	parts := make([]Ownership, 17)
	var given []uint64
	give := func(i int, to uint64) {
		given = append(given, to)
		parts[i] = Ownership{Owner: to, Token: uint64(100 + i)}
	}
	Assign(parts, slices.Clone(ready), give)
	require.Equal(t, []uint64{2, 5, 8, 9, 2, 5, 8, 9, 2, 5, 8, 2, 8, 2, 8, 2, 2}, given)

	ready = append(ready, Instance{Token: 11, Weight: 2}, Instance{Token: 12, Weight: 2})
	release, more := Release(parts, slices.Clone(ready), 5)
	require.Equal(t, []int{16, 15, 14, 12, 9}, release)
	require.True(t, more)
	for _, i := range release {
		parts[i] = Ownership{}
	}
	given = nil
	Assign(parts, slices.Clone(ready), give)
	require.Equal(t, []uint64{11, 12, 11, 12, 11}, given)
}
