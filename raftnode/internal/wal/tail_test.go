package wal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"os"
	"testing"

	"trivet/raftnode/internal/logentry"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/require"
)

// numbers returns a value that looks like log frames: one number, repeated.
func numbers(n uint64) []byte {
	var b []byte
	for range 200 {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// A crash tears, at each possible sector, a batch whose values look like frames. Exactly that batch is dropped,
// without a trace.
func TestWALDropsATornBatchWhoseDataResemblesFrameHeaders(t *testing.T) {
	var values []uint64
	for shift := range 8 { // one of these shifts aligns the values with real frames
		for _, n := range []uint64{frameEntry | 64<<32, frameIndex, frameCommit} {
			values = append(values, bits.RotateLeft64(n, 8*shift))
		}
	}
	for _, n := range values {
		t.Run(fmt.Sprintf("%x", n), func(t *testing.T) {
			dir := t.TempDir()
			files := segmentFiles{VFS: fs.New(), syncData: fdatasync}
			l := openWALFiles(t, dir, files, 128<<10)
			require.NoError(t, l.StoreLog(walEntry(1)))
			path := tailSegmentIn(t, dir)
			begin := segmentEnd(t, path, 1, 1)
			require.NoError(t, l.StoreLogs([]*raft.Log{{Index: 2, Term: 1, Data: numbers(n)}, {Index: 3, Term: 1, Data: numbers(n)}}))
			end := segmentEnd(t, path, 1, 3)
			require.NoError(t, l.Close())
			whole, err := os.ReadFile(path)
			require.NoError(t, err)
			for at := begin / sector * sector; at < end; at += sector {
				torn := bytes.Clone(whole)
				clear(torn[max(at, begin) : at+sector])
				require.NoError(t, os.WriteFile(path, torn, 0o600))
				l := openWALFiles(t, dir, files, 128<<10)
				last, err := l.LastIndex()
				require.NoError(t, err)
				require.EqualValues(t, 1, last, "without the sector at %d", at)
				require.NoError(t, l.Close())
				left, err := os.ReadFile(path)
				require.NoError(t, err)
				require.True(t, bytes.Equal(make([]byte, len(left)-int(begin)), left[begin:]))
			}
		})
	}
}

// Corruption of any byte before the last batch is reported, except that a batch with only a corrupt mark still
// counts.
func TestWALCorruptionErrorNamesTheFileAndOffset(t *testing.T) {
	dir := t.TempDir()
	files := segmentFiles{VFS: fs.New(), syncData: fdatasync}
	l := openWALFiles(t, dir, files, 1<<20)
	for i := range uint64(5) {
		require.NoError(t, l.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: numbers(frameCommit)[:200]}))
	}
	require.NoError(t, l.Close())
	path := tailSegmentIn(t, dir)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	begin, end := segmentEnd(t, path, 1, 2), segmentEnd(t, path, 1, 3)
	for at := begin; at < end; at++ {
		if mark := at - (end - frameHeader); mark > 0 && mark < 4 {
			continue // a batch with only a corrupt mark is still valid
		}
		corrupted := bytes.Clone(whole)
		corrupted[at] ^= 0x20
		require.NoError(t, os.WriteFile(path, corrupted, 0o600))
		_, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, 1<<20, &begunSegment{})
		require.ErrorContains(t, err, fmt.Sprintf("%s is corrupt at offset %d, after entry 2", path, begin), "the byte at %d", at)
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		require.True(t, bytes.Equal(corrupted, after), "it is left as it is")
	}
	unmarked := bytes.Clone(whole)
	for i := range uint64(5) {
		clear(unmarked[segmentEnd(t, path, 1, i+1)-frameHeader:][1:4])
	}
	require.NoError(t, os.WriteFile(path, unmarked, 0o600))
	l = openWALFiles(t, dir, files, 1<<20)
	last, err := l.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, 5, last)
	require.NoError(t, l.Close())
}

// earlierVersion writes a log of six entries as a version without marks would.
func earlierVersion(t *testing.T, dir string) {
	t.Helper()
	var meta metadb.BoltMetaDB
	_, err := meta.Load(dir)
	require.NoError(t, err)
	require.NoError(t, meta.SetStable(keyBatchSecret, nil))
	require.NoError(t, meta.Close())
	path := tailSegmentIn(t, dir)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	for i := uint64(1); i <= 6; i++ { // one entry per batch
		clear(b[segmentEnd(t, path, 1, i)-frameHeader:][1:4])
	}
	require.NoError(t, os.WriteFile(path, b, 0o600))
}

func stamped(index uint64, data []byte) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: data, Extensions: logentry.Meta{Term: 1}.Encode(data)}
}

// In a log from a version without marks, corruption is still reported, and a torn batch of frame-like values is
// still dropped. That holds at the first start and at later ones.
func TestWALDistinguishesTornBatchesFromCorruptionInOldFormatSegments(t *testing.T) {
	for _, torn := range []bool{false, true} {
		for starts := range 3 {
			dir := t.TempDir()
			files := segmentFiles{VFS: fs.New(), syncData: fdatasync}
			l := openWALFiles(t, dir, files, 1<<20)
			for i := range uint64(6) {
				require.NoError(t, l.StoreLog(stamped(i+1, numbers(frameCommit<<24))))
			}
			require.NoError(t, l.Close())
			earlierVersion(t, dir)
			last := uint64(6)
			for range starts {
				l = openWALFiles(t, dir, files, 1<<20)
				if starts == 2 {
					last++
					require.NoError(t, l.StoreLog(stamped(last, numbers(frameCommit<<24))))
				}
				require.NoError(t, l.Close())
			}
			path := tailSegmentIn(t, dir)
			begin := segmentEnd(t, path, 1, 2)
			if torn {
				begin = segmentEnd(t, path, 1, last-1)
			}
			flipBytes(t, path, begin+600, 1)
			l, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, files, 1<<20, &begunSegment{})
			if !torn {
				require.ErrorContains(t, err, fmt.Sprintf("is corrupt at offset %d, after entry 2", begin))
				continue
			}
			require.NoError(t, err)
			got, err := l.LastIndex()
			require.NoError(t, err)
			require.Equal(t, last-1, got)
			require.NoError(t, l.Close())
		}
	}
}
