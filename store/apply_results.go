package store

import "trivet/internal/trivetpb"

// resultMemory holds the results of one entry. Only the proposing member needs them; the others recycle the
// memory for the next entry (Reuse). That saves a third of the allocations of a put, and half of those of a
// txn.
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

// txnMessages holds a txn's result, with inline space for two operations, the usual number.
type txnMessages struct {
	oneof   trivetpb.Result_Txn
	txn     trivetpb.TxnResult
	slab    [2]trivetpb.Result
	results [2]*trivetpb.Result
}

// Reuse lets the next Apply recycle the results of the last one, which must no longer be accessed. It is
// optional, and must be called by the goroutine that calls Apply. It has no effect on those results if Advance
// has been called since.
func (s *Store) Reuse() {
	m := &s.memory
	m.results.reset()
	m.of.reset()
	m.puts.reset()
	m.adds.reset()
	m.txns.reset()
	s.resultsReleased = true
}

// nextResultMemory returns memory for the next entry's results, recycled if Reuse was called.
func (s *Store) nextResultMemory() *resultMemory {
	s.disownResults()
	s.resultsReleased = false
	return &s.memory
}

// disownResults leaves the results of the last Apply to its caller, so that Reuse no longer recycles them.
func (s *Store) disownResults() {
	if !s.resultsReleased {
		s.memory = resultMemory{}
	}
	s.resultsReleased = true
}

// slab allocates zero values in batches.
type slab[T any] struct {
	of   []T // the current array
	used int // elements used in the current array
	// handed counts the values handed out from all arrays since the last reset.
	handed int
}

const (
	// slabLen is the maximum batch size while the number that an entry needs is unknown.
	slabLen = 64
	// slabKept is the maximum number of values retained for reuse. A group commit has up to 1,024 commands.
	slabKept = 2048
)

// next returns a zero value. left estimates how many are still needed, including this one.
func (s *slab[T]) next(left int) *T {
	if s.used == len(s.of) {
		s.of, s.used = make([]T, max(1, min(left, slabLen))), 0
	}
	s.used++
	s.handed++
	return &s.of[s.used-1]
}

// all returns n contiguous zero values.
func (s *slab[T]) all(n int) []T {
	if len(s.of)-s.used < n {
		s.of, s.used = make([]T, n), 0
	}
	s.used += n
	s.handed += n
	return s.of[s.used-n : s.used : s.used]
}

// reset reclaims all values. If they spanned several arrays, it allocates one large enough for all, up to
// slabKept.
func (s *slab[T]) reset() {
	if s.handed > len(s.of) && len(s.of) < slabKept || len(s.of) > slabKept {
		s.of = make([]T, min(max(s.handed, 2*len(s.of)), slabKept))
	} else {
		clear(s.of[:s.used])
	}
	s.used, s.handed = 0, 0
}
