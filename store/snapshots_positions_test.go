package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

func placesOf(at ...position) *positions {
	p := &positions{}
	for _, a := range at {
		p.add(uint64(a.revision), a.sub)
	}
	return p
}

// Changes are complete if each revision has them, numbered from 0. Anything else in a file is
// refused, and no memory is allocated for what a file only claims.
func TestSnapshotHistoryWithGapsIsRejected(t *testing.T) {
	const compact = 10
	for name, c := range map[string]struct {
		places   *positions
		revision uint64
		err      string
	}{
		"none":                        {placesOf(), 10, ""},
		"in any order":                {placesOf(position{2, 1}, position{1, 0}, position{2, 0}), 12, ""},
		"a revision without":          {placesOf(position{1, 0}, position{3, 0}, position{3, 1}), 13, "revision 12 are missing"},
		"the last without":            {placesOf(position{1, 0}, position{1, 1}), 12, "revision 12 are missing"},
		"one twice":                   {placesOf(position{1, 0}, position{1, 1}, position{1, 1}), 11, "revision 11 are not complete"},
		"a gap":                       {placesOf(position{1, 0}, position{1, 2}), 11, "revision 11 are not complete"},
		"a place of the next one's":   {placesOf(position{1, 1}, position{2, 0}), 12, "revision 11 are not complete"},
		"a number as high as can be":  {placesOf(position{1, math.MaxUint32}), 11, "revision 11 are not complete"},
		"more revisions than changes": {placesOf(position{1, 0}), math.MaxInt64, "and 1 changes"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := c.places.order(compact, c.revision)
			if c.err == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrSnapshotCorrupt)
			require.ErrorContains(t, err, c.err)
		})
	}
}

// A restored history has the changes of all keys by revision, then sub, each with its chain and
// size, whatever the order of the keys is.
func TestHistoryLoadedFromSnapshotIsInRevisionOrder(t *testing.T) {
	const compact, revisions = 5, 700
	chains, p := keyindex.NewTree(), &positions{}
	var keys []string
	for i := range 500 {
		keys = append(keys, fmt.Sprintf("key-%03d", i))
		c := keyindex.NewChain(keys[i])
		c.Head.Store(keyindex.NewVersion(nil, compact-1, 0, keyindex.Numbers{Create: compact - 1, Number: 1}, nil)) // not retained as a change
		chains.Add(c)
	}
	var want []change
	var bytes uint64
	for mod := uint64(compact + 1); mod <= compact+revisions; mod++ {
		for sub := range 1 + rand.Uint32N(7) {
			c := chains.Find(keys[rand.IntN(len(keys))])
			v := keyindex.NewVersion(c.Newest(), mod, sub, keyindex.Numbers{Create: compact - 1, Number: 2}, make([]byte, rand.IntN(9)))
			c.Head.Store(v)
			want = append(want, change{c, v})
			bytes += itemBytes(c.Key(), v)
		}
	}
	require.Greater(t, len(want), positionBlockLen, "the scenario")
	for _, i := range rand.Perm(len(want)) {
		require.True(t, p.add(want[i].v.Mod-compact, want[i].v.Sub))
	}
	order, err := p.order(compact, compact+revisions)
	require.NoError(t, err)
	var h history
	h.fill(chains, order)
	require.Equal(t, len(want), h.changes.n)
	require.Equal(t, bytes, h.bytes)
	for i, c := range want {
		require.Equal(t, c, h.changes.at(i))
		if c.v.Prev() != nil {
			require.Same(t, c.v.Prev(), h.changes.blocks[i/changeBlockLen].previous[i%changeBlockLen], "it is kept alive")
		}
	}
	h.changes.push(keyindex.NewChain("new"), keyindex.NewVersion(nil, compact+revisions+1, 0, keyindex.Numbers{Create: compact + revisions + 1, Number: 1}, nil))
	require.EqualValues(t, compact+revisions+1, h.changes.at(len(want)).v.Mod)
}

// If a revision is too far from the compact one for 32 bits, it is refused, not truncated.
func TestHistoryPositionBeyond32BitsIsRejected(t *testing.T) {
	p := &positions{}
	require.True(t, p.add(math.MaxUint32, 0))
	require.False(t, p.add(math.MaxUint32+1, 0))
	require.Equal(t, 1, p.n)
}
