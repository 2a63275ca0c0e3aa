package keyindex

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTableMatchesMap compares the table with a Go map, while it grows to 40,000 keys and shrinks to
// none.
func TestTableMatchesMap(t *testing.T) {
	var table Table
	chains := map[string]*Chain{}
	names := make([]string, 60_000)
	for i := range names {
		names[i] = fmt.Sprint("key", i)
	}
	requireAll := func() {
		t.Helper()
		require.Equal(t, len(chains), table.Len())
		for _, name := range names {
			require.Same(t, chains[name], table.Find(name))
		}
		for i := range table.shards {
			s := &table.shards[i]
			places := bucketChains * len(s.buckets)
			require.LessOrEqual(t, 6*s.used, 5*places)
			require.True(t, len(s.buckets) <= 1 || 2*(s.used+1) >= places, "%d of %d", s.used, places)
		}
	}
	for round, share := range []float64{0.7, 0.5, 0.05, 0.9, 0} { // the part of the names that exist after the round
		for _, i := range rand.Perm(len(names)) {
			name := names[i]
			c, there := chains[name]
			switch keep := rand.Float64() < share; {
			case keep && !there:
				chains[name] = NewChain(name)
				table.Add(chains[name])
			case !keep && there:
				table.Remove(c)
				delete(chains, name)
			}
		}
		requireAll()
		require.True(t, round < 4 || table.Len() == 0)
	}
}

// TestTableFill: a table that was filled from a tree works like any other.
func TestTableFill(t *testing.T) {
	for _, n := range []int{0, 1, 5, 3_000, 40_000} {
		var table Table
		chains := NewTree()
		for i := range n {
			c := NewChain(fmt.Sprint("key", i))
			chains.Add(c)
			table.Expect(c)
		}
		table.Fill(chains)
		require.Equal(t, n, table.Len())
		used := 0
		for i := range table.shards {
			s := &table.shards[i]
			used += s.used
			require.LessOrEqual(t, 6*s.used, 5*bucketChains*len(s.buckets))
		}
		require.Equal(t, n, used)
		chains.Scan(func(c *Chain) bool {
			require.Same(t, c, table.Find(c.Key()))
			return true
		})
		more := NewChain("more")
		table.Add(more)
		chains.Scan(func(c *Chain) bool {
			table.Remove(c)
			return true
		})
		require.Equal(t, 1, table.Len())
		require.Same(t, more, table.Find("more"))
	}
}

// All chains hash to a few buckets, so that probing overflows into later ones and wraps around.
func TestTableProbingWrapsAround(t *testing.T) {
	for range 200 {
		const buckets = 8
		s := &tableShard{}
		s.resize(buckets)
		type entry struct {
			hash  uint32
			chain *Chain
		}
		var in []entry
		for range bucketChains * (buckets - 1) {
			e := entry{uint32((6+rand.Uint64N(3))%buckets<<29 + rand.Uint64N(1<<29)), NewChain("")}
			s.Put(e.hash, e.chain)
			in = append(in, e)
		}
		for len(in) > 0 {
			i := rand.IntN(len(in))
			s.Take(in[i].hash, in[i].chain)
			in = append(in[:i], in[i+1:]...)
			for _, e := range in {
				at := s.home(e.hash)
				for s.buckets[at].index(e.chain) < 0 {
					require.True(t, s.buckets[at].full(), "the search ends before it finds the chain")
					at = s.next(at)
				}
			}
			held := 0
			for _, b := range s.buckets {
				held += len(b.taken())
			}
			require.Len(t, in, held)
		}
	}
}

// TestTableKeepsKeysWithCollidingHashesSeparate: two keys with the same hash stay separate.
func TestTableKeepsKeysWithCollidingHashesSeparate(t *testing.T) {
	var table Table
	hash := maphash.String(TableSeed, "a")
	other := NewChain("other")
	s := table.Shard(hash)
	s.resize(2)
	s.Put(uint32(hash), other)
	s.used++
	require.Nil(t, table.Find("a"))
	a := NewChain("a")
	a.Head.Store(NewTombstone(nil, 1, 0, Deleted))
	other.Head.Store(NewTombstone(nil, 1, 0, Deleted))
	table.Add(a)
	require.Same(t, a, table.Find("a"))
	table.Remove(a)
	require.Nil(t, table.Find("a"))
	require.Same(t, other, s.FindByHash(hash))
}
