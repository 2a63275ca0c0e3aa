package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

func TestALateSnapshotThrottlesWritesOnlyIfSpaceIsLimited(t *testing.T) {
	for name, row := range map[string]struct {
		limit, applied int
		free           uint64
		want           bool
	}{
		"late, large disk":  {DefaultSnapshotBytes, 1 << 30, 60 << 30, false},
		"late, little free": {DefaultSnapshotBytes, 1 << 30, 2 << 30, true},
		"late, short log":   {32 << 20, 1 << 30, 60 << 30, true},
		"on time":           {32 << 20, 40 << 20, 100 << 20, false},
	} {
		n := &Node{cfg: Config{Sizing: &Sizing{}}, snapshots: newSnapshotter(int64(row.limit))}
		n.diskSpace.reading.free = row.free
		n.pressure.snapshot.Store(new(store.View))
		n.snapshots.applied(row.applied)
		require.Equal(t, row.want, n.underPressure(), name)
	}
}
