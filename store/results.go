package store

import "trivet/trivetpb"

// resultMemory is the memory for the results of an entry. They are returned together and dropped
// together. Only the member that proposed the entry needs them; on all others the memory is used
// again for the next entry (Reuse). Results were a third of what applying puts allocated, and half
// for txns; the rest is what the store keeps.
type resultMemory struct {
	results slab[*trivetpb.Result]
	of      slab[trivetpb.Result]
	puts    slab[putMessages]
	adds    slab[addMessages]
	txns    slab[txnMessages]
}

type putMessages struct {
	oneof trivetpb.Result_Put
	put   trivetpb.PutResult
}

type addMessages struct {
	oneof trivetpb.Result_Add
	add   trivetpb.AddResult
}

// txnMessages is the answer to a txn, with room for the usual number of operations.
type txnMessages struct {
	oneof   trivetpb.Result_Txn
	txn     trivetpb.TxnResult
	slab    [2]trivetpb.Result
	results [2]*trivetpb.Result
}

// Reuse releases the results of the last Apply for reuse by the next; they must no longer be
// accessed. It is optional, must be called by the goroutine that calls Apply, and does nothing
// unless Apply was the last call.
func (s *Store) Reuse() {
	m := &s.memory
	m.results.reset()
	m.of.reset()
	m.puts.reset()
	m.adds.reset()
	m.txns.reset()
	s.resultsReleased = true
}

// nextResultMemory returns memory for the results of the next entry: that which was returned, or new
// memory.
func (s *Store) nextResultMemory() *resultMemory {
	s.disownResults()
	s.resultsReleased = false
	return &s.memory
}

// disownResults gives up the results of the last Apply: they now belong to its caller for good.
func (s *Store) disownResults() {
	if !s.resultsReleased {
		s.memory = resultMemory{}
	}
	s.resultsReleased = true
}

// slab hands out zero values from arrays, so that many are allocated together.
type slab[T any] struct {
	of   []T // the current array
	used int // how many of it are in use
	// handed is how many were handed out, from all arrays.
	handed int
}

const (
	// slabLen is the most values that are allocated together before it is known how many an entry
	// needs.
	slabLen = 64
	// slabKept is the most values that are kept: an entry of group commit has up to 1,024 commands.
	slabKept = 2048
)

// next returns the next value; left is how many more may be needed at most.
func (s *slab[T]) next(left int) *T {
	if s.used == len(s.of) {
		s.of, s.used = make([]T, max(1, min(left, slabLen))), 0
	}
	s.used++
	s.handed++
	return &s.of[s.used-1]
}

// all returns n values in one slice.
func (s *slab[T]) all(n int) []T {
	if len(s.of)-s.used < n {
		s.of, s.used = make([]T, n), 0
	}
	s.used += n
	s.handed += n
	return s.of[s.used-n : s.used : s.used]
}

// reset takes all values back. If they came from several arrays, it allocates one that would have
// been large enough, up to slabKept.
func (s *slab[T]) reset() {
	if s.handed > len(s.of) && len(s.of) < slabKept || len(s.of) > slabKept {
		s.of = make([]T, min(max(s.handed, 2*len(s.of)), slabKept))
	} else {
		clear(s.of[:s.used])
	}
	s.used, s.handed = 0, 0
}
