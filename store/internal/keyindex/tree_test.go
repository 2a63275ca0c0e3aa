package keyindex

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// checkNode checks a node's invariants, and returns its height and number of leaves.
func checkNode(t *testing.T, n *node) (height, leaves int) {
	require.LessOrEqual(t, cap(n.chains), maxChains)
	require.False(t, slices.ContainsFunc(n.chains[len(n.chains):cap(n.chains)], func(c *Chain) bool { return c != nil }), "it keeps a chain alive")
	if n.children == nil {
		require.Len(t, n.chains, n.size)
		return 1, 1
	}
	require.Len(t, n.chains, len(n.children))
	size := 0
	for i, child := range n.children {
		require.GreaterOrEqual(t, len(child.chains), minChains)
		require.Same(t, child.chains[0], n.chains[i])
		h, l := checkNode(t, child)
		require.True(t, i == 0 || h == height)
		height, leaves, size = h, leaves+l, size+child.size
	}
	require.Equal(t, size, n.size)
	return height + 1, leaves
}

// The tree grows to three levels and shrinks to nothing, and no copy may change.
func TestTreeMatchesSortedList(t *testing.T) {
	const keys = 20_000
	r := rand.New(rand.NewPCG(1, 2))
	name := func(i int) string { return fmt.Sprintf("%06d", i) }
	tree, has, copies := NewTree(), make([]*Chain, keys), map[Tree][]*Chain{}
	for round, share := range []float64{0.002, 0.9, 0.5, 0.01, 1, 0, 1, 0.3, 0} {
		order := r.Perm(keys)
		if round%3 != 1 {
			slices.Sort(order)
		}
		if round%3 == 0 {
			slices.Reverse(order)
		}
		for step, i := range order {
			if keep := r.Float64() < share; keep && has[i] == nil {
				has[i] = NewChain(name(i))
				tree.Add(has[i])
			} else if !keep && has[i] != nil {
				tree.Remove(has[i])
				has[i] = nil
			}
			if step%4000 == 3999 {
				copies[tree.Copy()] = slices.DeleteFunc(slices.Clone(has), func(c *Chain) bool { return c == nil })
			}
		}
	}
	for tree, want := range copies {
		checkNode(t, tree.root)
		backwards := slices.Clone(want)
		slices.Reverse(backwards)
		require.Equal(t, len(want), tree.Len())
		require.True(t, slices.Equal(want, slices.Collect(tree.Scan)))
		require.True(t, slices.Equal(backwards, slices.Collect(tree.Reverse)))
		for range 200 {
			key := []string{"", "x", name(r.IntN(keys))}[min(r.IntN(50), 2)]
			begins := func(all []*Chain, walk func(string, func(*Chain) bool)) {
				var got []*Chain
				walk(key, func(c *Chain) bool { got = append(got, c); return len(got) < 100 })
				require.True(t, slices.Equal(all[:min(len(all), 100)], got), key)
			}
			i, found := slices.BinarySearchFunc(want, key, func(c *Chain, key string) int { return strings.Compare(c.Key(), key) })
			begins(want[i:], tree.Ascend)
			if require.Equal(t, found, tree.Find(key) != nil); found {
				require.Same(t, want[i], tree.Find(key))
				require.Equal(t, key, tree.KeyAt(i))
				i++
			}
			begins(backwards[len(want)-i:], tree.Descend)
		}
	}
}

func TestTreeLeavesStayMostlyFullInOrderedAndRandomInsertion(t *testing.T) {
	const keys = 20_000
	random := rand.New(rand.NewPCG(1, 2)).Perm(keys)
	for name, c := range map[string]struct {
		key   func(int) int
		add   func(Tree, *Chain)
		least float64
	}{
		"from a snapshot": {func(i int) int { return i }, Tree.AddLast, 0.95},
		"eight in order":  {func(i int) int { return i%8*keys + i }, Tree.Add, 0.9},
		"backwards":       {func(i int) int { return keys - i }, Tree.Add, 0.95},
		"at random":       {func(i int) int { return random[i] }, Tree.Add, 0.8},
	} {
		tree := NewTree()
		for i := range keys {
			c.add(tree, NewChain(fmt.Sprintf("%06d", c.key(i))))
		}
		_, leaves := checkNode(t, tree.root)
		require.Greater(t, keys/float64(leaves*maxChains), c.least, name)
	}
}
