package disk

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

func TestLockedBoltFileIsNotReportedAsCorrupt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stable.db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	err = checkBolt(path, time.Nanosecond)
	require.ErrorContains(t, err, path+" is in use by another process")
	require.NotContains(t, err.Error(), "corrupt")
	require.NoError(t, db.Close())
	require.NoError(t, CheckBolt(path))
}
