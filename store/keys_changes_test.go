package store

import (
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

var longestKey = strings.Repeat("k", MaxKeyBytes)

// pushChange writes a chain, or a new one if that is nil. Keys are of many lengths.
func pushChange(list *changeList, c *keyindex.Chain, mod uint64, sub uint32) change {
	n := keyindex.Numbers{Create: mod, Number: 1}
	if c == nil {
		c = keyindex.NewChain(longestKey[:MaxKeyBytes>>(list.n%13)])
	} else {
		n = keyindex.Numbers{Create: c.Newest().Create(), Number: c.Newest().Number() + 1}
	}
	v := keyindex.NewVersion(c.Newest(), mod, sub, n, nil)
	list.push(c, v)
	return change{c, v}
}

// firstOther returns the first index at which the list differs, or -1.
func firstOther(want []change, got *changeList) int {
	for i := range want {
		if got.at(i) != want[i] {
			return i
		}
	}
	return -1
}

// TestChangeListMatchesSlice compares the list with a slice, over many blocks, while changes are pushed, popped
// and truncated, and parts of the list are kept. Keys are overwritten never, rarely or often.
func TestChangeListMatchesSlice(t *testing.T) {
	type taken struct {
		list changeList
		want []change
	}
	requireEqual := func(want []change, got *changeList) {
		t.Helper()
		require.Equal(t, len(want), got.n)
		require.Equal(t, -1, firstOther(want, got))
	}
	for seed, again := range []float64{0, 0.0005, 0.002, 0.5} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		var list changeList
		var slice []change
		var views []taken
		var revision uint64
		for range 300 {
			mark, sub := list.n, uint32(0)
			revision++
			longest := 1 + random.IntN(2)*random.IntN(2000) // some revisions span blocks
			for range random.IntN(600) {
				var c *keyindex.Chain
				if mark > 0 && random.Float64() < again {
					c = slice[random.IntN(mark)].chain
				}
				slice = append(slice, pushChange(&list, c, revision, sub))
				if sub++; random.IntN(longest) == 0 {
					revision, sub = revision+1, 0
				}
			}
			if random.IntN(4) == 0 { // undone: no part of the list has it
				for i := len(slice) - 1; i >= mark; i-- {
					if prev := slice[i].v.Prev(); prev != nil {
						slice[i].chain.Head.Store(prev)
					}
				}
				list.truncate(mark)
				slice = slice[:mark:mark]
			}
			if list.n > 0 && random.IntN(2) == 0 {
				i := random.IntN(list.n)
				after := slice[i].v.Mod
				for i < len(slice) && slice[i].v.Mod == after {
					i++
				}
				views = append(views, taken{list.after(after), slice[i:]})
			}
			for range min(list.n, random.IntN(400)) {
				// Do not pop what a View still reads.
				open := views[:0]
				for _, v := range views {
					if len(v.want) > 0 && v.want[0] == slice[0] {
						requireEqual(v.want, &v.list)
					} else {
						open = append(open, v)
					}
				}
				views = open
				slice[0].v.ClearPrev()
				list.pop()
				slice = slice[1:]
			}
			requireEqual(slice, &list)
			for i, c := range slice {
				if revision, bytes, _ := list.measure(i); revision != c.v.Mod || bytes != itemBytes(c.chain.Key(), c.v) {
					t.Fatalf("change %d, whose key has %d bytes, is measured as revision %d and %d bytes", i, len(c.chain.Key()), revision, bytes)
				}
			}
		}
	}
}

// A block gets its versions when one of its keys is written again, and no other block does. A revision may span blocks.
func TestChangeBlockStoresVersionsOnlyOnceOneOfItsKeysIsOverwritten(t *testing.T) {
	const blocks = 4
	for _, again := range []int{0, changeBlockLen - 1, changeBlockLen, 3*changeBlockLen - 1, 3 * changeBlockLen} {
		var list changeList
		var want []change
		for sub := range uint32(blocks * changeBlockLen) {
			want = append(want, pushChange(&list, nil, 1, sub))
		}
		want = append(want, pushChange(&list, want[again].chain, 2, 0))
		require.Equal(t, -1, firstOther(want, &list))
		for i, b := range list.blocks[:blocks] {
			require.Equal(t, i == again/changeBlockLen, b.versions.Load() != nil, "block %d, after change %d was replaced", i, again)
			require.Nil(t, b.previous)
		}
	}
}

// The blocks of an undone command are reused for later changes, and still have their old starts.
func TestChangeListIgnoresTruncatedBlocks(t *testing.T) {
	var list changeList
	for sub := range uint32(3 * changeBlockLen) {
		pushChange(&list, nil, 1, sub)
	}
	list.truncate(0)
	want := []change{pushChange(&list, nil, 1, 0), pushChange(&list, nil, 2, 0)}
	want = append(want, pushChange(&list, want[1].chain, 3, 0))
	require.Equal(t, -1, firstOther(want, &list))
}

// A restore sets the changes after all heads are in place, so a block of new keys may include one that a later
// block overwrites.
func TestChangeListSetAcceptsAChangeWhoseKeyWasLaterOverwritten(t *testing.T) {
	var written changeList
	var want []change
	for sub := range uint32(2 * changeBlockLen) {
		want = append(want, pushChange(&written, nil, 1, sub))
	}
	want = append(want, pushChange(&written, want[7].chain, 2, 0))
	restored := newChangeList(len(want))
	for _, i := range rand.New(rand.NewPCG(1, 0)).Perm(len(want)) {
		restored.set(i, want[i], want[i].v.Prev())
	}
	require.Nil(t, restored.blocks[1].versions.Load())
	want = append(want, pushChange(&restored, want[changeBlockLen+7].chain, 3, 0))
	require.Equal(t, -1, firstOther(want, &restored))
}

// A suffix of the list is read without a lock while the writer replaces the heads through which it finds its
// versions.
func TestChangeListSuffixIsStableDuringWrites(t *testing.T) {
	for range 200 {
		var list changeList
		want := []change{pushChange(&list, nil, 1, 0)}
		part := list.after(0)
		var reader sync.WaitGroup
		reading := make(chan struct{})
		other := -1
		reader.Go(func() {
			close(reading)
			for replaced := false; !replaced && other < 0; other = firstOther(want, &part) {
				replaced = want[0].chain.Newest() != want[0].v
			}
		})
		<-reading
		pushChange(&list, want[0].chain, 2, 0)
		reader.Wait()
		require.Equal(t, -1, other)
	}
}
