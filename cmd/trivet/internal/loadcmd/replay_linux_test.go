package loadcmd

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAReplayKeepsLittleInATemporaryDirectoryThatIsInMemory(t *testing.T) {
	var s syscall.Statfs_t
	if err := syscall.Statfs("/dev/shm", &s); err != nil || s.Type != tmpfsMagic || int64(s.Bavail)*int64(s.Frsize) < 6*maxReplayMemoryBytes {
		t.Skip("/dev/shm is not a tmpfs with enough free space")
	}
	t.Setenv("TMPDIR", "/dev/shm")
	for size, kept := range map[int]bool{maxReplayMemoryBytes / 2: true, maxReplayMemoryBytes + 1: false} {
		r := newReplay(maxReplayBytes)
		r.add(make([]byte, size))
		require.Equal(t, kept, r.rewind(), "%d bytes", size)
		r.discard()
	}
}
