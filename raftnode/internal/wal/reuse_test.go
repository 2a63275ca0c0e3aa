package wal

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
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

func TestSegmentFilesAreRecycledOnlyAfterReuseFilesIsCalled(t *testing.T) {
	for allowed, spares := range map[bool]int{false: 0, true: maxSpares} {
		dir, files := t.TempDir(), segmentFiles{VFS: fs.New(), syncData: fdatasync}
		count := func() int {
			paths, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
			return len(paths)
		}
		l := openWALFiles(t, dir, files, reusedSegment)
		if allowed {
			l.ReuseFiles()
		}
		storeEven(t, l, firstEven, firstEven+50)
		require.NoError(t, l.DeleteRange(firstEven, firstEven+49))
		require.Equal(t, 1+spares, count())
		storeEven(t, l, firstEven+51, firstEven+66)
		require.Equal(t, max(3, 1+spares), count())
		require.NoError(t, l.Close())

		l = openWALFiles(t, dir, files, reusedSegment)
		require.EqualValues(t, firstEven+66, requireEven(t, l))
		require.Equal(t, 3, count(), "a start removes the spare ones")
		require.NoError(t, l.Close())
	}
}

// As TestWALKeepsAcknowledgedBatchesAcrossPowerLoss, in files that are full of old batches.
func TestRecycledFilesKeepAcknowledgedBatchesAcrossPowerLoss(t *testing.T) {
	for seed := range uint64(6) {
		rng, dir := rand.New(rand.NewPCG(seed, 2)), t.TempDir()
		disk := &powerFiles{VFS: fs.New(), files: map[string]*powerFile{}}
		files := segmentFiles{VFS: disk, syncData: disk.syncData}
		if seed%2 == 1 {
			files.direct = directFunc(disk.openDirect)
		}
		last, reused := uint64(firstEven-1), 0
		for round := range 15 {
			disk.left = math.MaxInt
			l := openWALFiles(t, dir, files, reusedSegment)
			if round > 0 {
				found := requireEven(t, l)
				require.Contains(t, []uint64{last, last + 1}, found, "seed %d", seed)
				last = found
			}
			l.ReuseFiles()
			l.spares.rename = func(from, to string) error {
				disk.mu.Lock()
				defer disk.mu.Unlock()
				reused++
				disk.files[to], disk.files[from].path = disk.files[from], to
				delete(disk.files, from)
				return os.Rename(from, to)
			}
			storeEven(t, l, last+1, last+2)
			require.NoError(t, l.DeleteRange(0, last))
			disk.mu.Lock()
			disk.left = rng.IntN(20)
			disk.mu.Unlock()
			for last += 2; l.StoreLog(evenEntry(last+1)) == nil; {
				last++
			}
			require.NoError(t, l.Close())
			disk.lose(t, rng)
		}
		require.Greater(t, reused, 3, "the scenario")
	}
}

// Power is lost after a recycled file's first batch is durable, but before its rename is.
func TestWALRecoversIfPowerLossUndoesARecycledFilesRename(t *testing.T) {
	dir, files := t.TempDir(), segmentFiles{VFS: fs.New(), syncData: fdatasync}
	l := openWALFiles(t, dir, files, reusedSegment)
	storeEven(t, l, firstEven, firstEven+10)
	l.ReuseFiles()
	var oldName, newName string
	l.spares.rename = func(from, to string) error {
		oldName, newName = from, to
		return os.Rename(from, to)
	}
	require.NoError(t, l.DeleteRange(firstEven, firstEven+9))
	storeEven(t, l, firstEven+11, firstEven+16)
	require.NoError(t, l.Set(keyBegunSegment, nil)) // written only after the rename is durable
	require.NoError(t, l.Close())
	require.NoError(t, os.Rename(newName, oldName))

	l = openWALFiles(t, dir, files, reusedSegment)
	require.EqualValues(t, firstEven+15, requireEven(t, l))
	storeEven(t, l, firstEven+16, firstEven+17)
	require.NoFileExists(t, oldName)
	require.NoError(t, l.Close())
}

// In a recycled file too, a flipped bit before the last batch never loses an entry silently.
func TestCorruptionInARecycledFileIsDetected(t *testing.T) {
	for name, c := range map[string]struct {
		before  int64 // the end of the last batch but one
		refused bool
	}{"a value": {100, true}, "a frame's type": {8, true}, "a checksum": {1, true}, "a mark": {6, false}} {
		dir, files := t.TempDir(), segmentFiles{VFS: fs.New(), syncData: fdatasync}
		l := openWALFiles(t, dir, files, reusedSegment)
		storeEven(t, l, firstEven, firstEven+10)
		l.ReuseFiles()
		require.NoError(t, l.DeleteRange(firstEven, firstEven+9))
		storeEven(t, l, firstEven+11, firstEven+18)
		require.NoError(t, l.Close())
		tail := l.segments.now()[1]
		require.GreaterOrEqual(t, tail.ID, l.spares.marks.required, "the scenario")
		path := filepath.Join(dir, walsegment.FileName(tail))
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		two, err := readBatches(bytes.NewReader(content), 2, nil)
		require.NoError(t, err)
		content[two.end-c.before] ^= 0x10
		require.NoError(t, os.WriteFile(path, content, 0o600))

		l, err = openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, reusedSegment, &begunSegment{})
		if c.refused {
			require.ErrorContains(t, err, "intact entries follow", name)
			continue
		}
		require.NoError(t, err, name)
		require.EqualValues(t, firstEven+18, requireEven(t, l))
		require.NoError(t, l.Close())
	}
}

func TestRemoveSparesLeavesTwoSegmentFilesAndAWritableLog(t *testing.T) {
	for _, compacted := range []uint64{44, 49} { // leaves two segments, or one
		dir := t.TempDir()
		l := openWALFiles(t, dir, segmentFiles{VFS: fs.New(), syncData: fdatasync}, reusedSegment)
		l.ReuseFiles()
		storeEven(t, l, firstEven, firstEven+50)
		require.EqualValues(t, 3, l.ActiveEntries())
		require.NoError(t, l.DeleteRange(firstEven, firstEven+compacted))
		require.NoError(t, l.RemoveSpares())
		paths, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
		require.Len(t, paths, 2)
		storeEven(t, l, firstEven+51, firstEven+66)
		require.EqualValues(t, firstEven+66, requireEven(t, l))
		require.NoError(t, l.Close())
	}
}
