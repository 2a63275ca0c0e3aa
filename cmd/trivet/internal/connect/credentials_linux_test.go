package connect

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUnreadableCertsDirectoryIsNotReportedAsMissing(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "certs")
	require.NoError(t, os.MkdirAll(filepath.Join(parent, "admin"), 0o700))
	require.ErrorContains(t, (&Credentials{Certs: filepath.Join(parent, "none")}).load(io.Discard), "does not exist")
	require.NoError(t, os.Chmod(parent, 0))
	t.Cleanup(func() { os.Chmod(parent, 0o700) })
	if os.Geteuid() == 0 { // root can read everything, so this thread acts as another user
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		require.NoError(t, syscall.Setfsuid(65534))
		defer syscall.Setfsuid(0)
	}
	for _, dir := range []string{parent, filepath.Join(parent, "admin")} {
		require.ErrorContains(t, (&Credentials{Certs: dir}).load(io.Discard), "permission denied")
	}
}
