package serve

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/access"
)

// trivet token reset ends when the node has taken up the token, and does not wait for ever for one that does
// not run.
func TestAwaitAdopted(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, resetFile)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	synctest.Test(t, func(t *testing.T) {
		require.False(t, AwaitAdopted(t.Context(), dir))
		time.AfterFunc(time.Second, func() { os.Remove(file) })
		require.True(t, AwaitAdopted(t.Context(), dir))
	})
}

func TestOverlappingResetsConfirmOnlyActiveTokens(t *testing.T) {
	for _, commit := range []time.Duration{310 * time.Millisecond, adoptedWait + 1310*time.Millisecond} {
		for gap := time.Millisecond; gap < 2*time.Second; gap += 230 * time.Millisecond {
			t.Run(fmt.Sprintf("commit %v gap %v", commit, gap), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { resetTwice(t, commit, gap) })
			})
		}
	}
}

// resetTwice runs two resets, gap apart, beside a member whose first commit takes the given time.
func resetTwice(t *testing.T, commit, gap time.Duration) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "member.json"), nil, 0o600))
	var active sync.Map
	var commands sync.WaitGroup
	defer commands.Wait()
	for _, start := range []time.Duration{0, gap} {
		commands.Go(func() {
			time.Sleep(start) // virtual, like those below
			secret, err := ResetToken(t.Context(), dir)
			assert.NoError(t, err)
			confirmed := AwaitAdopted(t.Context(), dir)
			assert.True(t, confirmed || start == 0 && commit > adoptedWait)
			_, hash, err := access.ParseSecret(secret)
			assert.NoError(t, err)
			_, works := active.Load(hash)
			assert.True(t, works || !confirmed, "the reset at %v confirmed a token that was not added", start)
		})
	}
	adopted, delay := "", commit
	for range 10 {
		time.Sleep(time.Second)
		require.NoError(t, adoptReset(filepath.Join(dir, resetFile), &adopted, func(hash []byte) error {
			time.Sleep(delay)
			delay = 0
			active.Store([32]byte(hash), true)
			return nil
		}))
	}
}
