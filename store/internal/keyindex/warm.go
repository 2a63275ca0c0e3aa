package keyindex

// WarmKeys is the number of keys prefetched together. It exceeds a core's limit on outstanding
// loads.
const WarmKeys = 32

// FindAllByHash sets each of chains to the FindByHash result for its hash, and prefetches their keys and newest
// versions. The result only keeps the compiler from eliminating the loads.
//
// The loops are short and predictable, because the CPU overlaps only the loads within its next few hundred
// instructions.
//
//go:noinline
func (t *Table) FindAllByHash(hashes []uint64, chains []*Chain) (sum uint64) {
	sum = t.loadBuckets(hashes)
	for i, hash := range hashes {
		chains[i] = t.Shard(hash).FindByHash(hash)
	}
	for _, c := range chains {
		if c != nil {
			sum += uint64(c.size)
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil && c.size > 0 {
			key := c.Key() // its end may be in the next cache line
			sum += uint64(key[len(key)-1]) + v.Mod
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil {
			sum += v.Number() // this field may be in the next cache line too
		}
	}
	return sum
}

// WarmValues prefetches the chains, their newest versions and the beginnings of those values, in short
// loops like FindAllByHash. It needs no lock.
//
//go:noinline
func WarmValues(chains []*Chain) (sum uint64) {
	const lineBytes, maxBytes = 64, 512
	for _, c := range chains {
		sum += uint64(c.size)
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil { // the chain of a stale document that was loaded from a snapshot has no version
			sum += v.Mod
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v.Live() {
			value := v.Bytes()
			for end := min(len(value), maxBytes); end > 0; end -= lineBytes {
				sum += uint64(value[end-1])
			}
		}
	}
	return sum
}

// loadBuckets prefetches the home bucket of each hash.
func (t *Table) loadBuckets(hashes []uint64) (sum uint64) {
	for _, hash := range hashes {
		if s := t.Shard(hash); len(s.buckets) > 0 {
			sum += uint64(s.buckets[s.home(uint32(hash))][0].hash())
		}
	}
	return sum
}

// FindByHash returns the first chain whose stored hash bits match, or nil. The caller must compare the key.
func (s *tableShard) FindByHash(hash uint64) *Chain {
	if s.used == 0 {
		return nil
	}
	low := uint32(hash) & keptHash
	for i := s.home(low); ; i = s.next(i) {
		for _, slot := range &s.buckets[i] {
			if slot.empty() || slot.hash() == low {
				return slot.chain()
			}
		}
	}
}
