package wal

import (
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/require"
)

// The newest file of the log is missed as soon as it has an entry. Before that a crash may have kept it from being made.
func TestWALNewestSegmentIsMissed(t *testing.T) {
	for says, damage := range map[string]func(path string) error{
		"is missing": os.Remove,
		"is emptied": func(path string) error { return os.Truncate(path, 0) },
	} {
		dir := t.TempDir()
		l := openSmallWAL(t, dir, &metadb.BoltMetaDB{})
		const last = 2
		require.NoError(t, l.StoreLog(walEntry(1)))
		require.NoError(t, l.StoreLog(walEntry(last)))
		require.NoError(t, l.DeleteRange(last, last)) // this begins a segment, which stays empty
		require.NoError(t, l.Close())

		require.NoError(t, os.Remove(tailSegmentIn(t, dir)))
		l = openSmallWAL(t, dir, &metadb.BoltMetaDB{})
		require.NoError(t, l.StoreLog(walEntry(last)))
		require.NoError(t, l.Close())

		path := tailSegmentIn(t, dir)
		require.NoError(t, damage(path))
		_, err := openOver(dir, hclog.NewNullLogger(), &metadb.BoltMetaDB{}, fs.New(), 1<<20)
		require.ErrorContains(t, err, path+" "+says)
	}
}
