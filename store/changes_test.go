package store

import (
	"math/rand/v2"
	"testing"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

// TestChangeListIsASlice compares the list with a slice, over many blocks, while changes are
// pushed, popped and truncated, and parts of the list are kept.
func TestChangeListIsASlice(t *testing.T) {
	type taken struct {
		list changeList
		want []change
	}
	var list changeList
	var slice []change
	var views []taken
	revision := uint64(1)
	requireEqual := func(want []change, got *changeList) {
		t.Helper()
		require.Equal(t, len(want), got.n)
		for i := range want {
			require.Same(t, want[i].v, got.at(i).v)
		}
	}
	for range 300 {
		mark := list.n
		for range rand.IntN(500) {
			if rand.IntN(3) > 0 {
				revision++
			}
			c := change{v: keyindex.NewTombstone(nil, revision, 0, false)}
			list.push(c, nil)
			slice = append(slice, c)
		}
		if rand.IntN(3) == 0 { // undone: no part of the list has it
			list.truncate(mark)
			slice = slice[:mark:mark]
		}
		if list.n > 0 && rand.IntN(2) == 0 {
			i := rand.IntN(list.n)
			after := slice[i].v.Mod
			for i < len(slice) && slice[i].v.Mod == after {
				i++
			}
			views = append(views, taken{list.after(after), slice[i:]})
		}
		for range min(list.n, rand.IntN(450)) {
			// Do not pop what a View still reads.
			if len(views) > 0 && views[0].list.n > 0 && views[0].want[0].v == slice[0].v {
				requireEqual(views[0].want, &views[0].list)
				views = views[1:]
				break
			}
			list.pop()
			slice = slice[1:]
		}
		requireEqual(slice, &list)
	}
}
