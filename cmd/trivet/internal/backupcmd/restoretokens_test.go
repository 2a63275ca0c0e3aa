package backupcmd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestARestoredTokenKeepsItsRealDeadlineWhateverTheFilesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saved := savedTokens{&store.SnapshotInfo{Header: &trivetpb.SnapshotHeader{}}, time.Now().Add(-time.Minute)}
		token := func(realMS int64) *trivetpb.APIToken {
			return &trivetpb.APIToken{DeadlineMs: 3600_000, RealMs: uint64(realMS)}
		}
		now := time.Now().UnixMilli()
		require.True(t, saved.expired(token(now-1)))
		require.Equal(t, 5*time.Second, saved.remaining(token(now+5000)))
		require.Equal(t, time.Hour, saved.remaining(token(now+7200_000)))
		require.Equal(t, 59*time.Minute, saved.remaining(token(0)))
		require.Equal(t, 59*time.Minute, saved.remaining(token(store.MaxUnixMS)))
	})
}
