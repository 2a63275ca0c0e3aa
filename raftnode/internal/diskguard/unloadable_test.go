package diskguard

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

// faultyMember takes a second for a snapshot, which fails verification until it is repaired.
type faultyMember struct {
	fakeMember
	guard    *Guard
	repaired atomic.Bool
}

func (m *faultyMember) TakeSnapshot() (err error) {
	m.taken.Add(1)
	time.Sleep(time.Second)
	if !m.repaired.Load() {
		err = store.ErrSnapshotUnloadable
	}
	m.guard.Wrote(0, 0, err)
	return err
}

func TestUnloadableSnapshotsAreRetriedAtABoundedCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGuard(t, MiB)
		m := &faultyMember{guard: g}
		g.member = m
		go g.takeSnapshots()
		for range 100 {
			g.Applied(MiB)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Hour) // an unchanged state is not tried again
		require.InDelta(t, 100/(1+unloadableRest), m.taken.Load(), 1)
		require.True(t, g.Unloadable())

		m.repaired.Store(true)
		g.Applied(1)
		time.Sleep(unloadableRetry + 2*time.Second)
		require.False(t, g.Unloadable())
		require.Zero(t, g.Behind())
	})
}

func TestALogThatCannotBeCompactedLeavesSpaceForASnapshot(t *testing.T) {
	g, _ := newGuard(t, DefaultLogBytes)
	stateWith := func(free uint64) State {
		g.update(measurement{free: free, size: 1 << 30, available: 1 << 30})
		return g.Budget().State
	}
	g.Wrote(0, 100*MiB, nil)
	require.Equal(t, Low, stateWith(180*MiB))

	g.Wrote(0, 0, store.ErrSnapshotUnloadable)
	g.Applied(1)
	require.Equal(t, Ample, stateWith(500*MiB))
	require.Equal(t, Full, stateWith(180*MiB))
	require.False(t, g.schedule.isDue(), "every measurement would start an attempt")

	g.Restored(100 * MiB)
	require.Equal(t, Low, stateWith(180*MiB))
}
