package statecheck

import "sync"

// hashRing holds the state hashes at recently applied indexes.
type hashRing struct {
	mu    sync.Mutex
	slots [RingSlots]hashAt // by index modulo RingSlots
	last  hashAt
}

// RingSlots is the number of recent hashes that a member keeps: a few seconds' worth of entries under full
// load.
const RingSlots = 1 << 14

type hashAt struct{ index, hash uint64 }

func (r *hashRing) record(index, hash uint64) {
	r.mu.Lock()
	r.last = hashAt{index, hash}
	r.slots[index%RingSlots] = r.last
	r.mu.Unlock()
}

func (r *hashRing) newest() hashAt {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// at returns the hash at an index. It returns false if no hash was recorded for the index, or if the hash has
// been overwritten.
func (r *hashRing) at(index uint64) (hash uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.slots[index%RingSlots]
	return s.hash, s.index == index && index != 0
}
