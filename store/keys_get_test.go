package store

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"testing"

	"trivet/store/internal/keyindex"

	"github.com/stretchr/testify/require"
)

// TestGetsMatchesGet: Gets returns the same as Get, for any number of keys, also missing, deleted and
// repeated ones, and keys with the same hash.
func TestGetsMatchesGet(t *testing.T) {
	s := New()
	name := func(i int) string { return fmt.Sprint("key", i) }
	for i := range 300 {
		mustApply(t, s, putCommand([]byte(name(i)), []byte(name(-i))))
		if i%7 == 0 {
			mustApply(t, s, deleteCommand(name(i)))
		}
	}
	// A search by hash alone finds another key first.
	hash := maphash.String(keyindex.TableSeed, name(5))
	shard, own := s.state.keys.table.Shard(hash), s.state.keys.table.Find(name(5))
	other := keyindex.NewChain("another")
	shard.Take(uint32(hash), own)
	shard.Put(uint32(hash), other)
	shard.Put(uint32(hash), own)
	require.Same(t, other, shard.FindByHash(hash))

	for n := range Together + 1 {
		keys := make([][]byte, n)
		for i := range keys {
			keys[i] = []byte(name(rand.IntN(400)))
		}
		if n > 0 {
			keys[n/2] = []byte(name(5))
		}
		items := make([]Item, n)
		for i := range items {
			items[i].Version = 99 // from an earlier use
		}
		revision := s.Gets(keys, items)
		for i, key := range keys {
			want, ok, now := s.Get(key)
			want.Key = ""
			require.Equal(t, want, items[i], "%s", key)
			require.Equal(t, ok, items[i].Version > 0)
			require.Equal(t, now, revision)
		}
	}
}
