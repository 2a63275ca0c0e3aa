package wal

import (
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

// The simulations use memdisk instead of this log, so both must behave alike for appends and for deletions at
// either end.
func TestLogBehavesLikeMemdisk(t *testing.T) {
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

// spiedFiles call a function when a file is read or closed.
type spiedFiles struct {
	types.VFS
	reading, closing func()
}

type spiedFile struct {
	types.WritableFile
	of *spiedFiles
}

func (v *spiedFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.VFS.Create(dir, name, size)
	return spiedFile{f, v}, err
}

func (f spiedFile) ReadAt(b []byte, at int64) (int, error) {
	f.of.reading()
	return f.WritableFile.ReadAt(b, at)
}

func (f spiedFile) Close() error {
	f.of.closing()
	return f.WritableFile.Close()
}

// Closing a file under its reader would look like corruption. The race is too rare to provoke, so this checks
// the lock.
func TestSegmentFileReadsAndClosesExcludeEachOther(t *testing.T) {
	files := &spiedFiles{VFS: fs.New(), reading: func() {}, closing: func() {}}
	l, err := openOver(t.TempDir(), hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, smallSegment, &begunSegment{})
	require.NoError(t, err)
	require.NoError(t, l.StoreLog(walEntry(1)))
	var reads, closes int
	files.reading = func() {
		reads++
		require.False(t, l.closing.TryLock(), "a deletion could begin")
	}
	files.closing = func() {
		closes++
		require.False(t, l.closing.TryRLock(), "a read could begin")
	}
	require.NoError(t, l.GetLog(1, new(raft.Log)))
	require.NoError(t, l.DeleteRange(1, 1))
	require.NoError(t, l.Close())
	require.Positive(t, reads)
	require.Equal(t, 2, closes)
}
