package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestSimIndexBuildYieldsOnlyToOtherWrites(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, nil, func(s *sim) {
		const keys = 30_000
		n := s.leader()
		time.Sleep(5 * time.Second) // virtual; the level rises
		for from := 0; from < keys; from += 1000 {
			commands := make([]*trivetpb.Command, 1000)
			for i := range commands {
				commands[i] = put(fmt.Sprint("d/", from+i), `{"a":""}`+strings.Repeat(" ", 330))
			}
			_, err := n.Propose(n.ctx, commands)
			require.NoError(t, err)
		}
		s.net.Mu.Lock()
		s.net.Latency = func() time.Duration { return time.Millisecond } // so that a paced build outlasts stepQuiet
		s.net.Mu.Unlock()
		// steps counts the entries of an index build that competes with up to the given number of writes.
		steps := func(writes int) int {
			spec := &trivetpb.IndexSpec{Name: fmt.Sprint(writes), Prefix: []byte("d/"), Fields: []*trivetpb.IndexField{{Field: "/a"}}}
			first, written := n.store.Index(), 0
			simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}, time.Second)
			for start := time.Now(); n.store.Building(); time.Sleep(time.Millisecond) {
				require.Less(t, time.Since(start), time.Minute)
				if written < writes {
					simDo(t, n, put("other", ""), time.Second)
					written++
				}
			}
			return int(n.store.Index()-first) - written
		}
		idle, interrupted, busy := steps(0), steps(1), steps(keys)
		require.LessOrEqual(t, idle, keys/1000+1)
		require.Greater(t, busy, 4*idle)
		require.Less(t, interrupted, busy, "the build speeds up again")
	})
}

func TestBackgroundStepIsSizedToTheCommitLatency(t *testing.T) {
	const commit = 3 * time.Millisecond
	var pace stepPace
	var last time.Duration
	// longest returns the duration of the longest of the given number of steps. Each commit also waits for
	// backlog times the previous step.
	longest := func(steps int, commit, unit, backlog time.Duration) (longest time.Duration) {
		for range steps {
			work := pace.work()
			took := time.Duration(work) * unit
			pace.measure(work, commit+backlog*last+took, &stepCost{took, uint64(work)})
			last, longest = took, max(longest, took)
		}
		return longest
	}
	settled := func(commit, unit, backlog time.Duration) time.Duration {
		longest(100, commit, unit, backlog)
		return longest(20, commit, unit, backlog)
	}
	for _, unit := range []time.Duration{15, 50, 20, 100} {
		require.InEpsilon(t, commit, settled(commit, unit, 0), 0.05, "a unit takes %v", unit)
	}
	require.Less(t, max(longest(1, time.Second, 100, 0), longest(20, commit, 100, 0)), 5*commit/2, "one slow commit causes no large step")
	require.Less(t, settled(commit, 20, 2), 3*commit/2, "nor does waiting for followers")
	pace.measure(minStepWork, commit, &stepCost{time.Microsecond, 100})
	require.LessOrEqual(t, longest(1, commit, assumedWorkNS, 0), commit, "the next backlog may cost more")
	require.EqualValues(t, 1000*minStepWork, settled(commit, 1000, 0), "a slow member makes progress")
	require.EqualValues(t, 20*store.MaxBackgroundWork, settled(time.Second, 20, 0))
}
