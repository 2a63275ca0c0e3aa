package keyindex

import (
	"hash/maphash"

	"trivet/trivetpb"
)

// WarmKeys is the number of keys prefetched together. It exceeds a core's limit on outstanding
// loads.
const WarmKeys = 32

// Warm prefetches the buckets, chains and versions that an entry will access. Each lookup needs
// four dependent loads, so it performs each step for many keys to overlap the cache misses. This
// halves the time for an entry of 256 puts. The sum only keeps the compiler from eliminating loads.
//
// Only the writer changes what is read here, and only the writer calls this, so it takes no lock.
// Nothing depends on what it finds.
//
//go:noinline
func (t *Table) Warm(commands []*trivetpb.Command) (sum uint64) {
	if len(commands) == 1 && commands[0].GetOp().GetTxn() == nil {
		return 0 // a single key has no other to wait together with
	}
	var w warming
	for _, c := range commands {
		txn := c.GetOp().GetTxn()
		if txn == nil {
			w.add(t, singleKey(c.GetOp()))
			continue
		}
		for _, compare := range txn.If {
			w.add(t, compare.Key)
		}
		// Only one branch will be done, but most txns have only one.
		for _, op := range txn.Then {
			w.add(t, singleKey(op))
		}
		for _, op := range txn.Else {
			w.add(t, singleKey(op))
		}
	}
	w.load(t)
	return w.sum
}

// warming is a group of keys that are looked up together.
type warming struct {
	hashes [WarmKeys]uint64
	n      int
	sum    uint64
}

// add adds a key, and looks up all of them if there are enough; an empty key is ignored.
func (w *warming) add(t *Table, key []byte) {
	if len(key) == 0 {
		return
	}
	w.hashes[w.n] = maphash.Bytes(TableSeed, key)
	if w.n++; w.n == WarmKeys {
		w.load(t)
	}
}

// load looks up the keys of the group.
func (w *warming) load(t *Table) {
	var chains [WarmKeys]*Chain
	w.sum += t.LikeAll(w.hashes[:w.n], chains[:w.n])
	w.n = 0
}

// LikeAll sets each of chains to what Like returns for its hash, and brings their keys and newest versions into the processor's cache. The result
// only keeps the compiler from leaving out loads.
//
// Each loop that waits for memory is short, and its branches nearly always go the same way: the processor begins only those loads
// that are within its next few hundred instructions.
//
//go:noinline
func (t *Table) LikeAll(hashes []uint64, chains []*Chain) (sum uint64) {
	sum = t.loadBuckets(hashes)
	for i, hash := range hashes {
		chains[i] = t.Shard(hash).Like(hash)
	}
	for _, c := range chains {
		if c != nil {
			sum += uint64(c.size)
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil && c.size > 0 {
			key := c.Key() // whose end may be in the next line of the cache
			sum += uint64(key[len(key)-1]) + v.Mod
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil {
			sum += v.Number() // as may this
		}
	}
	return sum
}

// WarmValues prefetches the chains, their newest versions and the beginnings of those values, in short
// loops like LikeAll. It needs no lock.
//
//go:noinline
func WarmValues(chains []*Chain) (sum uint64) {
	const lineBytes, mostBytes = 64, 512
	for _, c := range chains {
		sum += uint64(c.size)
	}
	for _, c := range chains {
		if v := c.Newest(); v != nil { // a stale document from a snapshot has none
			sum += v.Mod
		}
	}
	for _, c := range chains {
		if v := c.Newest(); v.Live() {
			value := v.Bytes()
			for end := min(len(value), mostBytes); end > 0; end -= lineBytes {
				sum += uint64(value[end-1])
			}
		}
	}
	return sum
}

// loadBuckets reads the buckets where the searches for the hashes begin.
func (t *Table) loadBuckets(hashes []uint64) (sum uint64) {
	for _, hash := range hashes {
		if s := t.Shard(hash); len(s.buckets) > 0 {
			sum += uint64(s.buckets[s.home(uint32(hash))][0].hash())
		}
	}
	return sum
}

// Like returns the first chain with the same hash, as far as that is kept. It is Find without
// comparing the key.
func (s *tableShard) Like(hash uint64) *Chain {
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

// singleKey returns the key of an operation that has one.
func singleKey(op *trivetpb.Op) []byte {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		return op.Put.Key
	case *trivetpb.Op_Delete:
		return op.Delete.Key
	case *trivetpb.Op_Get:
		return op.Get.Key
	case *trivetpb.Op_Add:
		return op.Add.Key
	}
	return nil
}
