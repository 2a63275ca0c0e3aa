package wal

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

// The simulations take memdisk for the log. So the two must answer alike, whatever is stored and deleted.
func TestLogAnswersAsTheSimulatedOne(t *testing.T) {
	dir, model, rnd := t.TempDir(), memdisk.New(), rand.New(rand.NewPCG(1, 2))
	l := openSmallWAL(t, dir, &metadb.BoltMetaDB{})
	defer func() { l.Close() }()
	both := func(f func(raft.LogStore) error) {
		require.NoError(t, f(l))
		require.NoError(t, f(model))
	}
	highest := uint64(0)
	for step := range uint64(150) {
		first, last := model.First, model.Last
		switch kind := rnd.IntN(10); {
		case last == 0 || kind < 5:
			if last == 0 {
				last = highest - rnd.Uint64N(min(highest, 3)+1) + rnd.Uint64N(3) // a snapshot's end
			}
			batch := make([]*raft.Log, 1+rnd.IntN(5))
			for i := range batch {
				last++
				batch[i] = walEntry(last)
				batch[i].Term = step + 1
			}
			highest = max(highest, last)
			both(func(s raft.LogStore) error { return s.StoreLogs(batch) })
		case kind < 7:
			to := first + rnd.Uint64N(last-first+1)
			both(func(s raft.LogStore) error { return s.DeleteRange(first, to) })
		case kind < 9:
			from := first + rnd.Uint64N(last-first+1)
			both(func(s raft.LogStore) error { return s.DeleteRange(from, last) })
		default:
			require.NoError(t, l.Close())
			l = openSmallWAL(t, dir, &metadb.BoltMetaDB{})
			l.ReuseFiles()
		}
		require.Equal(t, termsOf(t, model, highest+1), termsOf(t, l, highest+1), "step %d", step)
	}
}

// termsOf returns the first and the last index, and the term of each entry up to an index; 0 for those that are not found.
func termsOf(t *testing.T, s raft.LogStore, to uint64) []uint64 {
	first, err := s.FirstIndex()
	require.NoError(t, err)
	last, err := s.LastIndex()
	require.NoError(t, err)
	terms := []uint64{first, last}
	for i := range to + 1 {
		var e raft.Log
		if err := s.GetLog(i, &e); err != raft.ErrLogNotFound {
			require.NoError(t, err)
		}
		terms = append(terms, e.Term)
	}
	return terms
}

// A read beside a deletion finds its entry or none. Any other error would be taken for damage. The race is rare: run it with -count.
func TestReadsBesideDeletions(t *testing.T) {
	l := openSmallWAL(t, t.TempDir(), &metadb.BoltMetaDB{})
	defer l.Close()
	l.ReuseFiles()
	var doomed atomic.Uint64
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for range 2 {
		readers.Go(func() {
			for ctx.Err() == nil {
				var e raft.Log
				index := doomed.Load()
				if err := l.GetLog(index, &e); err != raft.ErrLogNotFound && (err != nil || e.Index != index) {
					t.Errorf("entry %d: got %d, %v", index, e.Index, err)
					return
				}
				runtime.Gosched()
			}
		})
	}
	for index := uint64(1); index <= 30; index++ {
		require.NoError(t, l.StoreLog(walEntry(index)))
		doomed.Store(index)
		require.NoError(t, l.DeleteRange(index, index))
	}
}
