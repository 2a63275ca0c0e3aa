package datetree

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// verify checks the invariants on which the speed depends.
func verify(t *testing.T, n *node, maxPriority uint64) (earliest uint64) {
	if n == nil {
		return math.MaxUint64
	}
	earliest = min(n.date.Deadline, verify(t, n.left, n.priority), verify(t, n.right, n.priority))
	if n.earliest != earliest || n.priority > maxPriority {
		t.Fatalf("%+v: want earliest %d and a priority of at most %d", n, earliest, maxPriority)
	}
	return earliest
}

func TestTreeAgreesWithAMap(t *testing.T) {
	r, tree, model := rand.New(rand.NewPCG(1, 0)), Tree{}, map[string]Date{}
	anyKey := func() string { return fmt.Sprint(100 + r.IntN(150))[:min(r.IntN(20), 3)] }
	for lease := range uint64(5000) {
		key := anyKey()
		got, ok := tree.Get(key)
		require.Equal(t, model[key], got)
		require.Equal(t, got != Date{}, ok)
		if ok && r.IntN(2) == 0 {
			model[key] = Date{1 + r.Uint64N(50), lease}
			tree.Update(key, model[key])
		} else if ok || r.IntN(8) == 0 {
			tree.Delete(key)
			delete(model, key)
		} else {
			model[key] = Date{1 + r.Uint64N(50), lease}
			tree.Insert(key, model[key])
		}
		require.Equal(t, verify(t, tree.root, math.MaxUint64), tree.Earliest())
		for first := range tree.Due("", "", tree.Earliest()) {
			require.Equal(t, model[first], tree.First())
			break
		}

		start, end, now := anyKey(), anyKey(), r.Uint64N(52)
		var want []string
		for _, key := range slices.Sorted(maps.Keys(model)) {
			if key >= start && (end == "" || key < end) && model[key].Deadline <= now {
				want = append(want, key)
			}
		}
		require.Equal(t, want, slices.Collect(tree.Due(start, end, now)))
		for first := range tree.Due(start, end, now) {
			require.Equal(t, want[0], first)
			break
		}
	}
}
