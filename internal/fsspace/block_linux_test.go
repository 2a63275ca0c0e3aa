package fsspace

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpaceUsesTheFragmentSizeNotTheTransferSize(t *testing.T) {
	virtiofs := &syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4 << 10, Blocks: 1024, Bavail: 256}
	require.Equal(t, Space{FreeBytes: 1 << 20, SizeBytes: 4 << 20}, fromStatfs(virtiofs))
}
