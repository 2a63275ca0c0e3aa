package wal

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft-wal/fs"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/stretchr/testify/require"
)

const roomySegment = 1 << 20

func openRoomy(t *testing.T, dir string) *Log {
	l := openWALFiles(t, dir, segmentFiles{VFS: fs.New(), syncData: fdatasync}, roomySegment)
	l.ReuseFiles()
	return l
}

// segmentSpace returns the number of segment files and their total size.
func segmentSpace(t *testing.T, dir string) (files, bytes int) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	require.NoError(t, err)
	for _, path := range paths {
		info, err := os.Stat(path)
		require.NoError(t, err)
		bytes += int(info.Size())
	}
	return len(paths), bytes
}

func TestTruncationReleasesPreallocatedSpace(t *testing.T) {
	dir := t.TempDir()
	l := openRoomy(t, dir)
	defer func() { l.Close() }()
	next := uint64(firstEven)
	truncateRepeatedly := func(deleteRange func(from, to uint64) error) {
		for kept := uint64(1); kept <= 4; kept++ { // indexes with and without padding
			storeEven(t, l, next, next+kept)
			next += kept
			require.NoError(t, deleteRange(next, next))
		}
	}
	requireTrimmed := func() {
		t.Helper()
		_, bytes := segmentSpace(t, dir)
		require.Less(t, bytes, 2*roomySegment)
		require.Equal(t, next-1, requireEven(t, l))
		require.EqualValues(t, 1, termsOf(t, l, next-1)[next+1], "the term of the last entry, read by raft-wal")
	}
	truncateRepeatedly(l.DeleteRange)
	requireTrimmed()

	// An earlier release, or a crash before the trim, leaves the files at full size.
	truncateRepeatedly(l.WAL.DeleteRange)
	require.NoError(t, l.Close())
	l = openRoomy(t, dir)
	requireTrimmed()

	storeEven(t, l, next, next)
	require.NoError(t, l.DeleteRange(firstEven, next-1))
	files, _ := segmentSpace(t, dir)
	require.Equal(t, 1, files, "trimmed files are not kept for reuse")
}

func TestSegmentWithACorruptIndexOffsetIsNotTrimmed(t *testing.T) {
	dir := t.TempDir()
	l := openRoomy(t, dir)
	defer l.Close()
	storeEven(t, l, firstEven, firstEven+2)
	require.NoError(t, l.WAL.DeleteRange(firstEven+2, firstEven+2))
	sealed := l.segments.now()[0]
	for sealed.IndexStart > 0 {
		sealed.IndexStart -= frameHeader
		_ = trimSegment(filepath.Join(dir, walsegment.FileName(sealed)), sealed)
	}
	_, bytes := segmentSpace(t, dir)
	require.Equal(t, 2*roomySegment, bytes)
}
