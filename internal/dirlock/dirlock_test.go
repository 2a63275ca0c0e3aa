//go:build unix

package dirlock

import (
	"context"
	"io/fs"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLockWaitsForUnlockOrDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		unlock, err := Lock(t.Context(), dir)
		require.NoError(t, err)
		time.AfterFunc(3*time.Second, unlock)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = Lock(ctx, dir)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		ctx, cancel = context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		release, err := Lock(ctx, dir)
		require.NoError(t, err)
		release()
	})
}

func TestLockDoesNotCreateAMissingDirectory(t *testing.T) {
	_, err := Lock(t.Context(), filepath.Join(t.TempDir(), "missing"))
	require.ErrorIs(t, err, fs.ErrNotExist)
}
