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

// trivet token reset returns once the member has added the token, and times out if the member is not running.
func TestTokenResetWaitsUntilTheMemberAddsTheToken(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, resetFile)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	synctest.Test(t, func(t *testing.T) {
		require.False(t, awaitAdopted(t.Context(), dir))
		time.AfterFunc(time.Second, func() { os.Remove(file) })
		require.True(t, awaitAdopted(t.Context(), dir))
	})
}

func TestConcurrentTokenResetsConfirmOnlyActiveTokens(t *testing.T) {
	for _, commit := range []time.Duration{310 * time.Millisecond, 2*adoptedWait + 1310*time.Millisecond} {
		for gap := time.Millisecond; gap < 2*time.Second; gap += 230 * time.Millisecond {
			t.Run(fmt.Sprintf("commit %v gap %v", commit, gap), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { overlapResets(t, commit, gap) })
			})
		}
	}
}

// overlapResets runs eight resets, gap apart, against a member whose first commit takes the given time.
func overlapResets(t *testing.T, commit, gap time.Duration) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "member.json"), nil, 0o600))
	var active sync.Map
	var commands sync.WaitGroup
	defer commands.Wait()
	for i := range time.Duration(8) {
		start := i * gap
		commands.Go(func() {
			time.Sleep(start) // virtual, like those below
			var hash [32]byte
			confirmed, err := ResetToken(t.Context(), dir, func(secret string) (err error) {
				_, hash, err = access.ParseSecret(secret)
				return err
			})
			assert.NoError(t, err)
			assert.True(t, confirmed || start == 0 && commit > adoptedWait)
			_, works := active.Load(hash)
			assert.True(t, works || !confirmed, "the reset at %v confirmed a token that was not added", start)
		})
	}
	adopted, delay := "", commit
	for range 20 {
		time.Sleep(time.Second)
		require.NoError(t, adoptReset(filepath.Join(dir, resetFile), &adopted, func(hash []byte) error {
			time.Sleep(delay)
			delay = 0
			active.Store([32]byte(hash), true)
			return nil
		}))
	}
}
