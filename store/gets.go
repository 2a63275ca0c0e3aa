package store

import (
	"hash/maphash"

	"trivet/store/internal/keyindex"
)

// Together is the most keys that Gets can read: a little more than a core can wait for at the same
// time.
const Together = keyindex.WarmKeys

// Gets is Get for up to Together keys, all as of the same revision, which it returns. It writes
// their items to items. If a key does not exist, its item has Version 0. The items have no Key.
// Values point into the store's memory and must not be changed; keys are not kept.
//
// Finding one of millions of keys takes three loads from memory, for the bucket, the chain and the
// version, and each needs the one before. Here each step is done for all keys, so that the
// processor waits for all of its loads together.
func (s *Store) Gets(keys [][]byte, items []Item) (revision uint64) {
	var hashes [Together]uint64
	var chains [Together]*keyindex.Chain
	var versions [Together]*keyindex.Version
	for i, key := range keys {
		hashes[i] = maphash.Bytes(keyindex.TableSeed, key)
	}
	s.mu.RLock()
	table := &s.state.table
	table.LikeAll(hashes[:len(keys)], chains[:len(keys)])
	for i, key := range keys {
		c := chains[i]
		if c != nil && c.Key() != keyString(key) { // another key has the same hash
			c = table.Find(keyString(key))
		}
		versions[i] = c.Newest()
	}
	revision = s.state.revision
	s.mu.RUnlock()
	for i := range keys {
		// As in Get, this needs no lock: what is read of a version never changes.
		if v := versions[i]; v.Live() {
			items[i] = itemOf("", v)
		} else {
			items[i] = Item{}
		}
	}
	return revision
}
