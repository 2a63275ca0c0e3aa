package wal

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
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
