package health

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const ms = time.Millisecond

// machine is what a member measures in each tick.
type machine struct {
	cpuWait, write time.Duration // no write if 0
	writeBytes     int
	cpus, cpuLimit float64
	snapshotting   bool
	replica        bool
}

var (
	healthy = machine{cpuWait: ms, write: ms, cpus: 0.1}
	starved = machine{cpuWait: 90 * ms, write: 100 * ms, cpus: 0.01}
)

type cluster []*Judge

func newCluster(voters int) (c cluster) {
	for range voters {
		c = append(c, New(250*ms))
	}
	c.run(memoryTicks)
	return c
}

// run ticks with the given machines for the first members, and returns the cause of each that was slow at
// any time.
func (c cluster) run(ticks int, machines ...machine) map[int]string {
	causes := map[int]string{}
	for range ticks {
		for i, j := range c {
			for k, peer := range c {
				if k != i {
					j.Probed(fmt.Sprint(k), ms, peer.Report())
				}
			}
		}
		for i, j := range c {
			m := healthy
			if i < len(machines) {
				m = machines[i]
			}
			if j.Woke(m.cpuWait, m.cpus); m.write > 0 {
				j.Wrote(m.write, m.writeBytes)
			}
			j.Tick(State{Voters: len(c), Replica: m.replica, Ready: true, Snapshotting: m.snapshotting, CPUs: m.cpus, CPULimit: m.cpuLimit})
			if v := j.Verdict(); v != nil {
				causes[i] = v.CauseName()
			}
		}
	}
	return causes
}

func TestStarvedMemberIsSlowButAnOverloadedOneIsNot(t *testing.T) {
	require.Equal(t, map[int]string{0: "cpu"}, newCluster(3).run(8, starved))
	require.Empty(t, newCluster(3).run(1000, machine{cpuWait: 200 * ms, write: 400 * ms, cpus: 2}))
}

func TestSmallReplicaIsSlowOnlyIfItGetsAlmostNoCPU(t *testing.T) {
	large := machine{cpuWait: ms, write: ms, cpus: 4}
	require.Empty(t, newCluster(3).run(100, machine{replica: true, cpuWait: 90 * ms, cpus: 0.5}, large, large))
	require.Equal(t, map[int]string{0: "cpu"}, newCluster(3).run(100, machine{replica: true, cpuWait: 90 * ms, cpus: 0.01}, large, large))
}

func TestOnlyAMinorityCanBeSlow(t *testing.T) {
	require.Empty(t, newCluster(1).run(100, starved))
	require.Empty(t, newCluster(2).run(100, starved))
	require.Empty(t, newCluster(3).run(100, starved, starved))
	require.Len(t, newCluster(5).run(100, starved, starved), 2)
	require.Empty(t, newCluster(5).run(100, starved, starved, starved))
}

func TestBriefProcessPausesDoNotMarkAMemberAsSlow(t *testing.T) {
	c := newCluster(3)
	for range 20 {
		require.Empty(t, c.run(1, machine{cpuWait: 5 * time.Second, write: 5 * time.Second}))
		require.Empty(t, c.run(4))
	}
}

func TestDiskStallThatHasEndedIsNotSlowness(t *testing.T) {
	c := newCluster(3)
	require.Empty(t, c.run(6, machine{write: time.Second}))
	require.Empty(t, c.run(100, machine{}))
}

func TestLargeWritesAreNotSlowness(t *testing.T) {
	require.Empty(t, newCluster(3).run(100, machine{write: 200 * ms, writeBytes: 8 << 20}))
}

func TestSlownessDuringASnapshotIsToleratedForALimitedTime(t *testing.T) {
	c, snapshot := newCluster(3), machine{write: 300 * ms, snapshotting: true}
	require.Empty(t, c.run(50, snapshot))
	require.Empty(t, c.run(50))
	require.Equal(t, map[int]string{0: "disk"}, c.run(70, snapshot))
}

func TestSlowDiskIsDetectedByRareWritesAndClearedWhenIdle(t *testing.T) {
	c, idle := newCluster(3), machine{}
	for range 6 {
		c.run(1, machine{write: 200 * ms})
		c.run(7, idle, idle, idle)
	}
	require.NotNil(t, c[0].Verdict())
	c.run(memoryTicks+minHoldTicks, idle, idle, idle)
	require.Nil(t, c[0].Verdict())
}

func TestSlowVerdictLastsLongerAfterEachRelapseUpToALimit(t *testing.T) {
	c := newCluster(3)
	ticksToRecover := func() (ticks int) {
		for c.run(10, starved); c[0].Verdict() != nil; ticks++ {
			c.run(1)
		}
		return ticks
	}
	for _, want := range []int{40, 80, 160, 320, 640, 640} {
		require.InDelta(t, want, ticksToRecover(), windowTicks)
	}
	c.run(maxHoldTicks)
	require.InDelta(t, 40, ticksToRecover(), windowTicks)
}

func TestEquallyErraticDisksAreNotSlow(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, stallPercent := range []int{2, 10, 20, 40, 80} {
		c := newCluster(3)
		for range 4 * 3600 {
			machines := []machine{healthy, healthy, healthy}
			for i := range machines {
				if rnd.IntN(100) < stallPercent {
					machines[i].write = 100 * ms
				}
			}
			require.Empty(t, c.run(1, machines...), "%d%% of ticks stall", stallPercent)
		}
	}
}

func TestTimeoutsAreExtendedOnlyToAndFromAnOverloadedMember(t *testing.T) {
	c := newCluster(3)
	c.run(2, starved)
	require.Zero(t, c[1].Patience("0"))
	c.run(2, machine{cpuWait: 200 * ms, cpus: 0.3})
	require.NotZero(t, c[0].Patience("1"))
	require.NotZero(t, c[1].Patience("0"))
	require.Zero(t, c[1].Patience("2"))
	c.run(windowTicks + 1)
	require.Zero(t, c[1].Patience("0"))
}
