package loadcmd

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOptionalSpoolKeepsLittleInATemporaryDirectoryThatIsInMemory(t *testing.T) {
	var s syscall.Statfs_t
	if err := syscall.Statfs("/dev/shm", &s); err != nil || s.Type != tmpfsMagic || int64(s.Bavail)*int64(s.Frsize) < 6*maxOptionalMemoryBytes {
		t.Skip("/dev/shm is not a tmpfs with enough free space")
	}
	t.Setenv("TMPDIR", "/dev/shm")
	for size, kept := range map[int]bool{maxOptionalMemoryBytes / 2: true, maxOptionalMemoryBytes + 1: false} {
		r := newOptionalSpool(maxOptionalBytes)
		r.add(make([]byte, size))
		require.Equal(t, kept, r.flush() == nil, "%d bytes", size)
		r.close()
	}
}
