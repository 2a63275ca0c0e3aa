package raftnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/diskguard"
)

// A graceful stop takes a snapshot if a sixteenth of SnapshotBytes was applied since the last one, and
// otherwise does not.
func TestGracefulStopTakesASnapshotOnlyIfTheLogHasGrownEnough(t *testing.T) {
	dir := written(t, 20, func(c *Config) { c.SnapshotBytes = 1 << 20 })
	small := func(c *Config) { c.SnapshotBytes = 1 << 20 }
	newest := func(n *Node) uint64 {
		metas, err := n.snaps.List()
		require.NoError(t, err)
		if len(metas) == 0 {
			return 0
		}
		return metas[0].Index
	}
	n, err := openAlone(t, dir, small)
	require.NoError(t, err)
	require.Zero(t, newest(n), "20 small writes")
	ctx, cancel := within(30 * time.Second)
	defer cancel()
	rs, err := n.Propose(ctx, []*trivetpb.Command{put("large", strings.Repeat("x", 1<<20/diskguard.StopShare))})
	require.NoError(t, err)
	require.Nil(t, rs[0].Problem)
	applied := n.store.Index()
	closeNode(t, n)

	n, err = openAlone(t, dir, small)
	require.NoError(t, err)
	require.GreaterOrEqual(t, newest(n), applied)
	require.GreaterOrEqual(t, n.store.Index(), applied, "it is there before an entry is applied")
	closeNode(t, n)
}

// Open calls Config.Restoring with the snapshot's size, and reports the end even after a failure. It does not
// call it without a snapshot.
func TestOpenCallsTheRestoringHook(t *testing.T) {
	var told []int64
	over := 0
	tell := func(c *Config) {
		c.Restoring = func(bytes int64) func() {
			told = append(told, bytes)
			return func() { over++ }
		}
	}
	n, err := openAlone(t, written(t, 5, tell), tell)
	require.NoError(t, err)
	require.Empty(t, told)
	closeNode(t, n)

	dir := snapshotted(t)
	state := filepath.Join(snapshotDir(t, dir), "state.bin")
	file, err := os.Stat(state)
	require.NoError(t, err)
	n, err = openAlone(t, dir, tell)
	require.NoError(t, err)
	require.Equal(t, []int64{file.Size()}, told)
	require.Equal(t, 1, over)
	closeNode(t, n)

	mislabelSnapshot(t, dir)
	_, err = openAlone(t, dir, tell)
	require.ErrorContains(t, err, "does not match its meta.json")
	require.Len(t, told, 2)
	require.Equal(t, 2, over)
}

func TestSnapshotDirectoryIsReadableOnlyByItsOwner(t *testing.T) {
	dir, err := os.Stat(filepath.Join(snapshotted(t), "snapshots"))
	require.NoError(t, err)
	require.EqualValues(t, 0o700, dir.Mode().Perm())
}
