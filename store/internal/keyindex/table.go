package keyindex

import (
	"hash/maphash"
)

// Table is a hash index of chains for point reads and writes, guarded by the store's lock. A lookup takes two
// memory loads, compared with twenty in a tree of a million keys.
//
// Its shards grow independently, so no write waits for a full rehash. A Go map would rehash keys on growth,
// with a cache miss each, and touch more cache lines on reads.
//
// The garbage collector does not scan the table (tableSlot), so the tree keeps chains alive. A chain must be
// added to the tree first and removed from it last (store's addChain and removeChain).
//
// The hash is randomly seeded against collision attacks. The state remains deterministic because no result
// depends on the order of the table's slots.
type Table struct {
	shards [1 << tableShardBits]tableShard
}

const (
	tableShardBits = 10
	// bucketChains makes a bucket of packed slots (slot.go) exactly one 64-byte cache line.
	bucketChains = 8
)

// tableShard is a hash table with linear probing over buckets. Unless it is very small, its load factor is
// between about 1/2 and 5/6. It grows by a quarter at a time, because doubling would waste more memory.
type tableShard struct {
	buckets []tableBucket
	used    int // number of chains
}

// tableBucket is filled from the front. A chain is in its home bucket or, if that was full, in the next one
// with a free slot, wrapping around. So a search can stop at the first empty slot.
type tableBucket [bucketChains]tableSlot

// keptHash selects the 20 bits of a hash's lower half that a slot stores. With ten million keys, 11
// of them choose the bucket, and one search in a hundred compares a key needlessly.
const keptHash = 1<<32 - 1<<12

var TableSeed = maphash.MakeSeed()

func (t *Table) Shard(hash uint64) *tableShard { return &t.shards[hash>>(64-tableShardBits)] }

// home returns the first bucket to probe for a hash. The shard must have buckets.
func (s *tableShard) home(hash uint32) int {
	return int(uint64(hash&keptHash) * uint64(len(s.buckets)) >> 32)
}

// next returns the bucket after i, wrapping around.
func (s *tableShard) next(i int) int {
	if i++; i < len(s.buckets) {
		return i
	}
	return 0
}

// Find returns the chain of key, or nil.
func (t *Table) Find(key string) *Chain {
	hash := maphash.String(TableSeed, key)
	s := t.Shard(hash)
	if s.used == 0 {
		return nil
	}
	low := uint32(hash) & keptHash
	for i := s.home(low); ; i = s.next(i) {
		for _, slot := range &s.buckets[i] {
			if slot.empty() || slot.hash() == low && slot.chain().Key() == key {
				return slot.chain()
			}
		}
	}
}

// Add adds the chain of a key that has none.
func (t *Table) Add(c *Chain) {
	hash := maphash.String(TableSeed, c.Key())
	s := t.Shard(hash)
	if 6*(s.used+1) > 5*bucketChains*len(s.buckets) {
		s.resize(len(s.buckets) + len(s.buckets)/4 + 1)
	}
	s.Put(uint32(hash), c)
	s.used++
}

// Expect counts a chain that Fill will add. Call it soon after creating the chain, while its key is in the CPU
// cache.
func (t *Table) Expect(c *Chain) { t.Shard(maphash.String(TableSeed, c.Key())).used++ }

// Fill adds the chains of a tree to an empty table. Expect must have been called for each. Every shard is then
// allocated once at its final size, and insertions are batched so that their cache misses overlap.
func (t *Table) Fill(chains Tree) {
	for i := range t.shards {
		if s := &t.shards[i]; s.used > 0 {
			s.buckets = make([]tableBucket, 4*s.used/(3*bucketChains)+1) // three quarters full
		}
	}
	group := make([]*Chain, 0, WarmKeys)
	for c := range chains.Scan {
		if group = append(group, c); len(group) == WarmKeys {
			t.putBatch(group)
			group = group[:0]
		}
	}
	t.putBatch(group)
}

// putBatch prefetches the buckets of up to WarmKeys chains, and then inserts them. The result only keeps the
// compiler from eliminating the loads.
//
//go:noinline
func (t *Table) putBatch(chains []*Chain) (sum uint64) {
	var hashes [WarmKeys]uint64
	for i, c := range chains {
		hashes[i] = maphash.String(TableSeed, c.Key())
	}
	sum = t.loadBuckets(hashes[:len(chains)])
	for i, c := range chains {
		t.Shard(hashes[i]).Put(uint32(hashes[i]), c)
	}
	return sum
}

// Remove removes a chain, which must be in the table.
func (t *Table) Remove(c *Chain) {
	hash := maphash.String(TableSeed, c.Key())
	s := t.Shard(hash)
	s.Take(uint32(hash), c)
	s.used--
	if n := len(s.buckets); 2*(s.used+1) < bucketChains*n && n > 1 {
		s.resize(n - (n+3)/4)
	}
}

// Put inserts a chain into the first bucket with a free slot, probing from its home.
func (s *tableShard) Put(hash uint32, c *Chain) {
	i := s.home(hash)
	for s.buckets[i].full() {
		i = s.next(i)
	}
	s.buckets[i].push(newSlot(hash, c))
}

// Take removes a chain by backward-shift deletion. If its bucket was full, searches may have probed past it, so
// a displaced chain from a later bucket fills the gap. That repeats for each new gap, until the scan reaches a
// bucket that was not full.
func (s *tableShard) Take(hash uint32, c *Chain) {
	gap := s.home(hash)
	at := s.buckets[gap].index(c)
	for at < 0 {
		gap = s.next(gap)
		at = s.buckets[gap].index(c)
	}
	full := s.buckets[gap].drop(at)
	for i := s.next(gap); full && i != gap; i = s.next(i) {
		b := &s.buckets[i]
		more := b.full()
		for j, slot := range b.taken() {
			if s.distance(s.home(slot.hash()), i) >= s.distance(gap, i) {
				s.buckets[gap].push(slot)
				b.drop(j)
				gap = i
				break
			}
		}
		if !more {
			return
		}
	}
}

// distance returns the number of probe steps from one bucket to another, wrapping around.
func (s *tableShard) distance(from, to int) int {
	if to >= from {
		return to - from
	}
	return to - from + len(s.buckets)
}

// index returns the slot of a chain, or -1.
func (b *tableBucket) index(c *Chain) int {
	for j, slot := range b {
		if slot.chain() == c {
			return j
		}
	}
	return -1
}

func (b *tableBucket) full() bool { return !b[bucketChains-1].empty() }

// taken returns the slots that are not empty.
func (b *tableBucket) taken() []tableSlot {
	n := 0
	for _, slot := range b {
		if !slot.empty() {
			n++
		}
	}
	return b[:n]
}

func (b *tableBucket) push(slot tableSlot) { b[len(b.taken())] = slot }

// drop replaces the chain in slot at with the last one, and reports whether the bucket was full.
func (b *tableBucket) drop(at int) (full bool) {
	full, last := b.full(), len(b.taken())-1
	b[at] = b[last]
	b[last] = newSlot(0, nil)
	return full
}

func (s *tableShard) resize(buckets int) {
	old := s.buckets
	s.buckets = make([]tableBucket, buckets)
	for i := range old {
		for _, slot := range old[i].taken() {
			s.Put(slot.hash(), slot.chain())
		}
	}
}

// Len counts the chains.
func (t *Table) Len() int {
	n := 0
	for i := range t.shards {
		for _, b := range t.shards[i].buckets {
			n += len(b.taken())
		}
	}
	return n
}
