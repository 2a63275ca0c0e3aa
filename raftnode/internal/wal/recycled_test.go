package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/stretchr/testify/require"
)

const (
	// reusedSegment holds eight entries of evenEntry.
	reusedSegment = 32 << 10
	// firstEven and the thousands of numbers after it have encodings of one length.
	firstEven = 1000
)

// evenEntry returns entries of equal size, so that in a recycled file a complete stale batch follows the last
// new one.
func evenEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat(fmt.Append(nil, index), 1024)}
}

func storeEven(t *testing.T, l *Log, from, to uint64) {
	for i := from; i <= to; i++ {
		require.NoError(t, l.StoreLog(evenEntry(i)))
	}
}

// requireEven checks all entries, and returns the last one's index.
func requireEven(t *testing.T, l *Log) uint64 {
	first, err := l.FirstIndex()
	require.NoError(t, err)
	last, err := l.LastIndex()
	require.NoError(t, err)
	next := first
	require.NoError(t, l.Scan(first, last, func(got *raft.Log) error {
		require.Equal(t, evenEntry(next), got)
		next++
		return nil
	}))
	return last
}

// recycledLog returns a directory as releases 0.2 to 0.9 left it. Its active segment ends at firstEven+18, in the file of
// a deleted segment whose batches fill the rest. The file of another deleted segment is still there.
func recycledLog(t *testing.T) (dir, tail, spare string) {
	dir = t.TempDir()
	l := openWALFiles(t, dir, segmentFiles{VFS: fs.New(), syncData: fdatasync}, reusedSegment)
	storeEven(t, l, firstEven, firstEven+18)
	spare = filepath.Join(dir, walsegment.FileName(l.segments.now()[0]))
	stale, err := os.ReadFile(spare)
	require.NoError(t, err)
	require.NoError(t, l.DeleteRange(firstEven, firstEven+9))
	active := l.segments.now()[1]
	require.NoError(t, l.Set(keyMarksRequired, binary.BigEndian.AppendUint64(nil, active.ID)))
	require.NoError(t, l.Close())
	require.NoError(t, os.WriteFile(spare, stale, 0o600))

	tail = filepath.Join(dir, walsegment.FileName(active))
	content, err := os.ReadFile(tail)
	require.NoError(t, err)
	own, err := readBatches(bytes.NewReader(content), math.MaxUint64, nil)
	require.NoError(t, err)
	content = append(content[:own.end], stale[own.end:]...)
	all, err := readBatches(bytes.NewReader(content), math.MaxUint64, nil)
	require.NoError(t, err)
	require.Greater(t, all.entries, own.entries, "only their marks reveal the stale batches")
	require.NoError(t, os.WriteFile(tail, content, 0o600))
	return dir, tail, spare
}

func TestLogContinuesInARecycledFile(t *testing.T) {
	for step := range uint64(8) { // entries between two starts
		dir, _, spare := recycledLog(t)
		for last := uint64(firstEven + 18); last < firstEven+36; last += step + 1 {
			l := openWALFiles(t, dir, segmentFiles{VFS: fs.New(), syncData: fdatasync}, reusedSegment)
			require.Equal(t, last, requireEven(t, l))
			require.NoFileExists(t, spare)
			storeEven(t, l, last+1, last+step+1)
			require.NoError(t, l.Close())
		}
	}
}

// In a recycled file too, a flipped bit before the last batch never loses an entry silently.
func TestCorruptionInARecycledFileIsDetected(t *testing.T) {
	for name, c := range map[string]struct {
		before  int64 // the end of the last batch but one
		refused bool
	}{"a value": {100, true}, "a frame's type": {8, true}, "a checksum": {1, true}, "a mark": {6, false}} {
		dir, path, _ := recycledLog(t)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		two, err := readBatches(bytes.NewReader(content), 2, nil)
		require.NoError(t, err)
		content[two.end-c.before] ^= 0x10
		require.NoError(t, os.WriteFile(path, content, 0o600))

		l, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, segmentFiles{VFS: fs.New(), syncData: fdatasync}, reusedSegment, &begunSegment{})
		if c.refused {
			require.ErrorContains(t, err, "intact entries follow", name)
			continue
		}
		require.NoError(t, err, name)
		require.EqualValues(t, firstEven+18, requireEven(t, l))
		require.NoError(t, l.Close())
	}
}
