package store

import (
	"trivet/store/internal/ledger"
	"trivet/store/internal/statehash"
)

// GenerateID returns an unused ID for a lease or session. It runs SplitMix64 (Steele, Lea and Flood, "Fast
// splittable pseudorandom number generators") from the cluster's seed. IDs are thus deterministic, yet unlikely
// to be valid in another cluster, even one restored from the same backup.
func (st *state) GenerateID() uint64 {
	for {
		if id, ok := st.tryID(statehash.Scramble(st.seed + st.nextID*statehash.GoldenRatio)); ok {
			return id
		}
	}
}

// tryID advances the ID counter, truncates n to an ID, and reports whether that is free.
func (st *state) tryID(n uint64) (id uint64, free bool) {
	st.nextID++
	id = n & (1<<ledger.IDBits - 1)
	_, lease := st.leases.get(id)
	return id, id != 0 && !lease && !st.sessions.Has(id)
}
