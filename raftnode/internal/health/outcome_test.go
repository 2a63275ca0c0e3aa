package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

func TestThrottledMemberIsSlowAtAnyUptime(t *testing.T) {
	throttled, idle := machine{cpuWait: 90 * ms, write: 90 * ms, cpus: 0.1}, machine{cpuWait: ms, write: ms, cpus: 0.05}
	c := newCluster(3)
	c.run(3*peakTicks, idle, idle, idle)
	require.Equal(t, map[int]string{0: "cpu"}, c.run(10, throttled, idle, idle))
}

func TestMemberThrottledAtTheSameCPULimitAsItsPeersIsNotSlow(t *testing.T) {
	idle := machine{cpuWait: ms, write: ms, cpus: 0.05, cpuLimit: 0.2}
	require.Empty(t, newCluster(3).run(200, machine{cpuWait: 90 * ms, write: 90 * ms, cpus: 0.2, cpuLimit: 0.2}, idle, idle))
}

func TestRecurringDiskStallsAreSlownessUnlessSharedOrDueToSnapshots(t *testing.T) {
	run := func(stalling ...machine) map[int]string {
		c := newCluster(3)
		for range 8 {
			c.run(4, stalling...)
			c.run(8)
		}
		return c.run(1)
	}
	stall := machine{write: 200 * ms}
	require.Equal(t, map[int]string{0: "disk"}, run(stall))
	require.Empty(t, run(stall, stall))
	require.Empty(t, run(machine{write: 200 * ms, snapshotting: true}))
}

func TestSevereDelayDuringASnapshotIsToleratedOnlyBriefly(t *testing.T) {
	require.Equal(t, map[int]string{0: "disk"}, newCluster(3).run(30, machine{write: time.Second, snapshotting: true}))
}

// subject is one of three voters, whose peers' reports the test chooses.
type subject struct {
	*Judge
	state State
	peers [2]*trivetpb.HealthReply
}

func newSubject() *subject {
	s := &subject{Judge: New(250 * ms), state: State{Voters: 3, Ready: true}}
	for i := range s.peers {
		s.peers[i] = &trivetpb.HealthReply{OccasionalMicros: make([]int64, causes), Serving: true}
	}
	return s
}

func (s *subject) run(ticks int, before func()) {
	for range ticks {
		before()
		for i, r := range s.peers {
			s.Probed(fmt.Sprint(i), ms, proto.CloneOf(r))
		}
		s.Tick(s.state)
	}
}

func (s *subject) peersAdvance() { s.peers[0].AppliedIndex++; s.peers[1].AppliedIndex++ }
func (s *subject) keepUp()       { s.peersAdvance(); s.state.Applied = s.peers[0].AppliedIndex }

func TestOnePeerCannotMarkAMemberAsBehind(t *testing.T) {
	s := newSubject()
	s.state.Leader = "1"
	s.run(100, func() { s.peers[0].AppliedIndex += 1000 })
	require.Nil(t, s.Behind())
	s.run(10, s.peersAdvance)
	require.NotNil(t, s.Behind())
}

func TestLagIsNoFaultWhileTheQuorumTrailsTheLeaderToo(t *testing.T) {
	for batchTicks := uint64(behindTicks); batchTicks < 4*behindTicks; batchTicks++ {
		s := newSubject()
		s.state.Leader = "0"
		leader := &s.peers[0].AppliedIndex
		// Each follower learns of a commit with its next batch. The other follower happens to get its batches
		// first.
		*leader = 2 * batchTicks
		s.run(200, func() {
			switch *leader++; *leader % batchTicks {
			case 0:
				s.peers[1].AppliedIndex = *leader
			case batchTicks - 1:
				s.state.Applied, s.state.Stored = *leader-batchTicks, *leader
			}
			require.Nil(t, s.Behind(), batchTicks)
		})
		s.run(4*int(batchTicks), s.peersAdvance)
		s.run(2*windowTicks, func() { *leader++; s.peers[1].AppliedIndex = *leader })
		require.NotNil(t, s.Behind(), "the quorum keeps up again")
	}
}

// The member has missed the removal of a fourth voter.
func TestMemberWithAnOutdatedConfigurationIsBehindOnceOthersCommitWithoutIt(t *testing.T) {
	s := newSubject()
	s.state.Voters, s.state.Leader = 4, "0"
	s.run(100, func() { s.peersAdvance(); s.state.Stored++ })
	require.Nil(t, s.Behind(), "the quorum may include it")
	s.run(lostTicks, s.peersAdvance)
	require.Nil(t, s.Behind())
	s.run(1, s.peersAdvance)
	require.Equal(t, "lag", s.Fault().CauseName())
	require.False(t, s.StandsAside("0"))
	s.run(1, s.keepUp)
	require.Nil(t, s.Behind())
}

func TestLagVerdictLastsLongerAfterEachRelapse(t *testing.T) {
	s := newSubject()
	for _, hold := range []int{16, 32, 64} {
		s.run(10, s.peersAdvance)
		s.run(hold-1, s.keepUp)
		require.Equal(t, "lag", s.Fault().CauseName())
		s.run(1, s.keepUp)
		require.Nil(t, s.Behind())
	}
}

func TestRecurringLagMarksAMemberAsBehind(t *testing.T) {
	s := newSubject()
	for range occasionalTicks {
		require.Nil(t, s.Behind())
		s.run(1, s.keepUp)
		s.run(behindTicks+1, s.peersAdvance)
	}
	require.NotNil(t, s.Behind())
}

func TestLagDuringInitialCatchUpIsNotAFaultAndClearsImmediately(t *testing.T) {
	s := newSubject()
	s.state.Ready = false
	s.run(2*maxAwaited, s.peersAdvance)
	s.state.Ready = true
	s.run(10, s.peersAdvance)
	require.NotNil(t, s.Behind())
	require.Nil(t, s.Fault())
	require.Len(t, s.lag.applied, maxAwaited)
	s.run(1, s.keepUp)
	require.Nil(t, s.Behind())
}

func TestSlowDiskIsDetectedAgainstPeersOfEarlierReleases(t *testing.T) {
	s := newSubject()
	s.run(10, func() { s.Wrote(200*ms, 0) })
	require.Equal(t, "disk", s.Verdict().CauseName())
}

func TestLeaderNetworkIsJudgedSlowOnlyIfPeersHaveMuchFasterLinks(t *testing.T) {
	const timeout = 500 * ms
	for name, c := range map[string]struct {
		own   time.Duration
		peers [2]time.Duration // 0 for no result
		loses bool
	}{
		"slow link":                 {timeout, [2]time.Duration{ms, ms}, true},
		"late for any other reason": {10 * ms, [2]time.Duration{ms, ms}, false},
		"one fast peer":             {timeout, [2]time.Duration{ms, timeout}, false},
		"one peer has no result":    {timeout, [2]time.Duration{ms, 0}, false},
		// The peers would commit at only twice its rate, although its own trial waits behind entries.
		"queueing": {timeout, [2]time.Duration{120 * ms, 120 * ms}, false},
	} {
		s, trials := newSubject(), 0
		s.state.LeadsTerm, s.state.PendingBytes = 1, 10<<20
		s.run(10*trialPauseTicks, func() {
			s.state.AppendedBytes += 100 << 10
			if trial, due := s.NextTrial(); due {
				trials++
				s.Tried(trial, c.own)
			}
			for i, took := range c.peers {
				if request := s.Report().TrialRequest; request != nil && took != 0 {
					s.peers[i].TrialResult = &trivetpb.LinkTrial{Id: request.Id, Micros: took.Microseconds()}
				}
			}
		})
		require.Equal(t, c.loses, s.Declines() != nil, name)
		require.LessOrEqual(t, trials, 10+trialsToLose, name)
	}
}

func TestOnlyTheLeaderStartsLinkTrialsAndTheirSizeIsBounded(t *testing.T) {
	s := newSubject()
	s.state.Leader = "0"
	request := &trivetpb.LinkTrial{Id: 1, Bytes: 1 << 63}
	s.run(1, func() { s.peers[1].TrialRequest = request })
	_, due := s.NextTrial()
	require.False(t, due)

	s.run(1, func() { s.peers[0].TrialRequest = request })
	trial, _ := s.NextTrial()
	require.Equal(t, maxTrialBytes, trial.Bytes)
	s.Tried(trial, ms)
	_, due = s.NextTrial()
	require.False(t, due, "once")
}

func TestLaggingIsFalseAfterCatchUpWhileBehindStillReportsLag(t *testing.T) {
	s := newSubject()
	s.run(100, s.keepUp)
	require.False(t, s.Lagging())
	s.run(20, s.peersAdvance)
	require.True(t, s.Lagging())
	s.run(1, s.keepUp)
	require.NotNil(t, s.Behind())
	require.False(t, s.Lagging())
}

func TestCPUStarvedMemberIsLaggingWithoutALagVerdict(t *testing.T) {
	s := newSubject()
	s.peers[0].PeakCpus, s.peers[1].PeakCpus = 1, 1
	s.run(20, func() { s.peersAdvance(); s.Woke(3*time.Second, 0.01) })
	require.Nil(t, s.Behind())
	require.True(t, s.Lagging())
}
