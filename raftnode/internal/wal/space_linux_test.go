package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/disk"
)

// interruptedFiles creates files as raft-wal does if a signal interrupts fallocate.
type interruptedFiles struct{ types.VFS }

func (v interruptedFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := v.VFS.Create(dir, name, 0)
	if err != nil {
		return nil, err
	}
	return f, f.(segmentFile).Truncate(int64(size))
}

func TestAnInterruptedAllocationStillReservesTheSegment(t *testing.T) {
	const size = 1 << 20
	reserves := func(files types.VFS) bool {
		dir := t.TempDir()
		f, err := files.Create(dir, "segment", size)
		require.NoError(t, err)
		defer f.Close()
		var s syscall.Stat_t
		require.NoError(t, syscall.Stat(filepath.Join(dir, "segment"), &s))
		return s.Blocks*512 >= size
	}
	if !reserves(fs.New()) {
		t.Skip("the file system does not preallocate")
	}
	require.True(t, reserves(&allocator{VFS: interruptedFiles{fs.New()}}))
}

// limitedFiles fails like raft-wal's files if the segments' total size would exceed a limit.
type limitedFiles struct {
	types.VFS
	limit uint64
	errno syscall.Errno
}

func (v limitedFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
	if uint64(len(paths)+1)*size <= v.limit {
		return v.VFS.Create(dir, name, size)
	}
	return nil, errors.Join(v.errno, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
}

func openLimited(t *testing.T, dir string, segments uint64, errno syscall.Errno) *Log {
	files := limitedFiles{fs.New(), segments * smallSegment, errno}
	l, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, segmentFiles{VFS: files, syncData: fdatasync}, smallSegment, &begunSegment{})
	require.NoError(t, err)
	return l
}

func TestDeletingTheWholeLogNeedsNoFreeSpace(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT} {
		dir := t.TempDir()
		l := openLimited(t, dir, 1, errno)
		require.NoError(t, l.StoreLog(walEntry(1)))
		link := filepath.Join(t.TempDir(), "copy")
		require.NoError(t, os.Link(tailSegmentIn(t, dir), link))

		require.NoError(t, l.DeleteRange(1, 1))
		require.NoError(t, l.StoreLog(walEntry(50)), "the empty segment is replaced too")
		require.NoError(t, l.Close())
		info, err := os.Stat(link)
		require.NoError(t, err)
		require.EqualValues(t, smallSegment, info.Size(), "a hard link keeps its contents")

		l = openLimited(t, dir, 1, errno)
		var e raft.Log
		require.NoError(t, l.GetLog(50, &e))
		require.NoError(t, l.Close())
	}
}

func TestASegmentWhoseAllocationFailedIsReservedLater(t *testing.T) {
	dir := t.TempDir()
	l := openLimited(t, dir, 1, syscall.ENOSPC)
	last, err := fillSegment(t, l, 1)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.NoError(t, l.Close())

	require.NoError(t, openSmallWAL(t, dir, &metadb.BoltMetaDB{}).Close())
	var s syscall.Stat_t
	require.NoError(t, syscall.Stat(filepath.Join(dir, fmt.Sprintf("%020d-%016x.wal", last+1, 1)), &s))
	require.GreaterOrEqual(t, s.Blocks*512, int64(smallSegment))
	requireGoesOn(t, dir, last)
}

// statfs does not show a user's quota, and a failed fallocate keeps what it has allocated.
func TestAFailedReservationDoesNotConsumeTheUserQuota(t *testing.T) {
	dir := t.TempDir()
	l := openLimited(t, dir, 1, syscall.EDQUOT)
	defer l.Close()
	last, err := fillSegment(t, l, 1)
	require.ErrorIs(t, err, syscall.EDQUOT)
	before := disk.Usage(dir)

	l.reserveTail(func(f segmentFile, size int64) error {
		return errors.Join(syscall.EDQUOT, reserve(f, size/2))
	})
	require.Equal(t, before, disk.Usage(dir), "the snapshot that would compact the log needs that space")

	l.reserveTail(reserve)
	require.Equal(t, before+smallSegment, disk.Usage(dir), "the quota was raised")
	require.FileExists(t, filepath.Join(dir, fmt.Sprintf("%020d-%016x.wal", last+1, 1)))
}
