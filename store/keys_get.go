package store

import (
	"hash/maphash"

	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// Together is the maximum number of keys in one call to Gets.
const Together = keyindex.WarmKeys

// Gets reads up to Together keys into items, all at the returned revision. The item of a missing key has
// Version 0, and no item has its Key set. Values must not be modified, and keys are not retained. It is faster
// than separate calls to Get, because the cache misses overlap. Like Get, it counts as a use of the keys.
func (s *Store) Gets(keys [][]byte, items []Item) (revision uint64) {
	var hashes [Together]uint64
	var chains [Together]*keyindex.Chain
	var versions [Together]*keyindex.Version
	for i, key := range keys {
		hashes[i] = maphash.Bytes(keyindex.TableSeed, key)
	}
	s.mu.RLock()
	table := &s.state.keys.table
	table.FindAllByHash(hashes[:len(keys)], chains[:len(keys)])
	for i, key := range keys {
		c := chains[i]
		if c != nil && c.Key() != cast.String(key) { // a hash collision
			c = table.Find(cast.String(key))
		}
		versions[i] = c.Newest()
	}
	if s.tracker.tracking() { // a loop of its own, so that the cache misses of the versions overlap
		for i, key := range keys {
			s.state.limits.noteRead(&s.tracker, cast.String(key), versions[i])
		}
	}
	revision = s.state.revision
	s.mu.RUnlock()
	for i := range keys {
		// As in Get, no lock is needed, because the fields read here are immutable.
		if v := versions[i]; v.Live() {
			items[i] = itemOf("", v)
		} else {
			items[i] = Item{}
		}
	}
	return revision
}

// Get returns a key's current item, whether it exists, and the current revision. The value must not
// be modified, and key is not retained. The read counts as a use of an evictable key.
func (s *Store) Get(key []byte) (Item, bool, uint64) {
	s.mu.RLock()
	v := s.state.keys.table.Find(cast.String(key)).Newest()
	s.state.limits.noteRead(&s.tracker, cast.String(key), v)
	revision := s.state.revision
	s.mu.RUnlock()
	// No lock is needed, because the fields read here are immutable.
	if !v.Live() {
		return Item{}, false, revision
	}
	return itemOf(string(key), v), true, revision
}
