package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Any wrong term or index in the newest snapshot's meta.json fails both a start and a recovery. Once the file
// is repaired, no data is missing.
func TestCorruptSnapshotIndexOrTermFailsOpenAndRecoverWithoutDataLoss(t *testing.T) {
	for _, emptyLog := range []bool{false, true} {
		t.Run(fmt.Sprint("empty log: ", emptyLog), func(t *testing.T) {
			dir := snapshotted(t)
			n, err := openAlone(t, dir, nil) // the next term
			require.NoError(t, err)
			write(t, n, 1)
			revision := n.store.Revision()
			if emptyLog {
				snapshotAndEmptyLog(t, n)
			}
			closeNode(t, n)
			newest := snapshotDir(t, dir)
			end, _ := bothSnapshots(t, dir)
			sound, err := os.ReadFile(filepath.Join(newest, "meta.json"))
			require.NoError(t, err)

			for field, wrong := range map[string][]uint64{
				`"Term":`:  {0, end.Term - 1, end.Term + 1},
				`"Index":`: {1, end.Index - 1, end.Index + 1, 999},
			} {
				for _, value := range wrong {
					corruption := fmt.Sprint(field, value)
					replaceInMeta(t, newest, field+`\d+`, corruption)
					_, err := recoverAlone(t, dir)
					require.ErrorContains(t, err, newest, corruption)
					_, err = openAlone(t, dir, nil)
					require.ErrorContains(t, err, newest, corruption)
					require.NoError(t, os.WriteFile(filepath.Join(newest, "meta.json"), sound, 0o600))
				}
			}

			n, err = openAlone(t, dir, nil)
			require.NoError(t, err)
			defer closeNode(t, n)
			awaitApplied(t, n)
			require.Equal(t, revision, n.store.Revision())
		})
	}
}

// raft's store removes an old snapshot by the ID in its meta.json. If that ID is empty, it removes all
// snapshots.
func TestPruningAnOlderSnapshotWithCorruptMetadataLosesNoData(t *testing.T) {
	dir := snapshotted(t)
	_, older := bothSnapshots(t, dir)
	replaceInMeta(t, filepath.Join(dir, "snapshots", older.ID), `"ID"`, `"IE"`)
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	write(t, n, 1)
	revision := n.store.Revision()
	snapshotAndEmptyLog(t, n)
	closeNode(t, n)
	require.NoDirExists(t, filepath.Join(dir, "snapshots", older.ID))

	n, err = openAlone(t, dir, nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	awaitApplied(t, n)
	require.Equal(t, revision, n.store.Revision())
}
