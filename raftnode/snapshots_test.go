package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// OpenState finds the directory by a type assertion. Behind a wrapper, it would silently find none, and every
// snapshot would be written in full.
func TestPreviousSnapshotCanBeOpenedToCopyUnchangedParts(t *testing.T) {
	n, err := openAlone(t, snapshotted(t), nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	snapshots, err := n.snaps.List()
	require.NoError(t, err)
	file := n.snaps.OpenState(snapshots[0].ID)
	require.NotNil(t, file)
	require.NoError(t, file.Close())
}
