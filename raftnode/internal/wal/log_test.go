package wal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

// fullMeta is a wal-meta.db whose disk fills up.
type fullMeta struct {
	metadb.BoltMetaDB
	full atomic.Bool
}

func (m *fullMeta) CommitState(s types.PersistentState) error {
	if m.full.Load() {
		return syscall.ENOSPC
	}
	return m.BoltMetaDB.CommitState(s)
}

const smallSegment = 64 << 10

func openSmallWAL(t *testing.T, dir string, meta types.MetaStore) *Log {
	t.Helper()
	l, err := openOver(dir, hclog.NewNullLogger(), meta, segmentFiles{VFS: fs.New(), syncData: fdatasync}, smallSegment, &begunSegment{})
	require.NoError(t, err)
	return l
}

func walEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: []byte(strings.Repeat(fmt.Sprint(index%10), 8<<10))}
}

// fillSegment writes entries from next on until one fails, and returns the last that succeeded.
func fillSegment(t *testing.T, l *Log, next uint64) (last uint64, err error) {
	t.Helper()
	for ; next < 100; next++ {
		if err := l.StoreLog(walEntry(next)); err != nil {
			return next - 1, err
		}
	}
	t.Fatal("no write was refused")
	return 0, nil
}

// requireGoesOn reopens the log, and checks that it holds the entries up to last and accepts several more
// segments.
func requireGoesOn(t *testing.T, dir string, last uint64) {
	t.Helper()
	for range 2 {
		l := openSmallWAL(t, dir, &metadb.BoltMetaDB{})
		got, err := l.LastIndex()
		require.NoError(t, err)
		require.Equal(t, last, got)
		for range 20 {
			last++
			require.NoError(t, l.StoreLog(walEntry(last)))
		}
		for i := uint64(1); i <= last; i++ {
			var e raft.Log
			require.NoError(t, l.GetLog(i, &e))
			require.Equal(t, walEntry(i).Data, e.Data)
		}
		require.NoError(t, l.Close())
	}
}

// If the disk is full at a rotation, the error says so and names the file. With space again, the log continues,
// although raft-wal considers the sealed segment active.
func TestWALReportsAFullDiskAtSegmentRotationAndRecovers(t *testing.T) {
	dir := t.TempDir()
	meta := &fullMeta{}
	l := openSmallWAL(t, dir, meta)
	meta.full.Store(true)
	last, err := fillSegment(t, l, 1)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorContains(t, err, filepath.Join(dir, "wal-meta.db"))
	require.NotContains(t, err.Error(), "sealed")
	require.ErrorIs(t, l.StoreLog(walEntry(last+1)), syscall.ENOSPC, "again")
	require.NoError(t, l.Close())
	requireGoesOn(t, dir, last)
}

// The next segment's file cannot be created.
func TestWALReportsAFailedSegmentCreation(t *testing.T) {
	dir := t.TempDir()
	l := openSmallWAL(t, dir, &metadb.BoltMetaDB{})
	first := tailSegmentIn(t, dir)
	require.NoError(t, os.Chmod(dir, 0o700))
	// Its name is already taken.
	var taken []string
	for base := uint64(2); base < 20; base++ {
		path := filepath.Join(dir, fmt.Sprintf("%020d-%016x.wal", base, 1))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		taken = append(taken, path)
	}
	last, err := fillSegment(t, l, 1)
	require.ErrorContains(t, err, fmt.Sprintf("%020d-%016x.wal: open ", last+1, 1))
	require.ErrorIs(t, err, os.ErrExist)
	require.NoError(t, l.Close())
	for _, path := range taken {
		require.NoError(t, os.Remove(path))
	}
	require.FileExists(t, first)
	requireGoesOn(t, dir, last)
}

// If a crash tears the batch that seals a segment, the batch is dropped and the segment stays active.
func TestWALDropsATornSealingBatch(t *testing.T) {
	for _, name := range []string{"its entry", "its index", "its end"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			meta := &fullMeta{}
			l := openSmallWAL(t, dir, meta)
			meta.full.Store(true)
			last, err := fillSegment(t, l, 1)
			require.ErrorIs(t, err, syscall.ENOSPC)
			require.NoError(t, l.Close())
			path := tailSegmentIn(t, dir)
			switch at := segmentEnd(t, path, 1, last); name {
			case "its entry":
				flipBytes(t, path, at-4000, 1)
			case "its index":
				flipBytes(t, path, at-8-8, 0xff)
			case "its end":
				require.NoError(t, os.Truncate(path, at-8))
			}
			requireGoesOn(t, dir, last-1)
		})
	}
}

// flipBytes changes bytes of a file.
func flipBytes(t *testing.T, path string, at int64, with ...byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	for i := range with {
		b[at+int64(i)] ^= with[i]
	}
	require.NoError(t, os.WriteFile(path, b, 0o600))
}

func tailSegmentIn(t *testing.T, dir string) string {
	t.Helper()
	path, _, err := newestSegment(dir)
	require.NoError(t, err)
	return path
}

// newestSegment returns the active segment's file, or "".
func newestSegment(dir string) (path string, base uint64, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil {
		return "", 0, err
	}
	var newest uint64
	for _, f := range files {
		first, number, err := segmentNumbers(filepath.Base(f))
		if err != nil {
			return "", 0, err
		}
		if path == "" || number > newest {
			path, base, newest = f, first, number
		}
	}
	return path, base, nil
}

// drawnSecret sets the secret of a log's marks to zeros.
func drawnSecret(t *testing.T, dir string) {
	t.Helper()
	var meta metadb.BoltMetaDB
	_, err := meta.Load(dir)
	require.NoError(t, err)
	require.NoError(t, meta.SetStable(keyBatchSecret, make([]byte, len(batchMarks{}.secret)+8)))
	require.NoError(t, meta.Close())
}
