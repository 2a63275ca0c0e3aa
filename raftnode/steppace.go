package raftnode

import (
	"cmp"
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/store"
	"trivet/trivetpb"
)

// Background work (store/background.go) runs at full speed on an idle cluster. Beside other writes, a step
// takes about as long to apply as to commit. Writes are thus delayed in proportion to their latency, a
// follower of half the leader's speed keeps up, and a saturated cluster still makes progress.
const (
	// stepQuiet is how long after the last other write the cluster counts as idle.
	stepQuiet = 250 * time.Millisecond
	// assumedWorkNS is the time of a unit of work until it has been measured: twice what the meter
	// intends. Ordinary documents take about 20.
	assumedWorkNS = 100
	// minStepWork expires about 200 keys.
	minStepWork = 3 << 13
	// maxLargeSteps is the number of steps between two of minStepWork, which reveal the commit latency.
	maxLargeSteps = 7

	// Below store.LevelMeter, only index builds are paced, by keys and with pauses.
	latencyPerKey = 30 * time.Microsecond
	minBuildKeys  = 32
	maxBuildPause = 10 * time.Millisecond
)

// stepCost is how long a step took to apply, and its work.
type stepCost struct {
	took time.Duration
	work uint64
}

// stepPace sizes the steps of background work. It belongs to runClock.
type stepPace struct {
	index   uint64 // of the last step, unless other entries came first
	latency time.Duration
	// commit is the latency of a step without the time to apply it, or to wait for the one before.
	commit time.Duration
	workNS float64 // the recent time of a unit of work; 0 if unknown
	// largeSteps counts the steps since the last one of minStepWork.
	largeSteps int
	ended      time.Time // the last step
	busyUntil  time.Time
}

// work returns the size of a step beside other writes.
func (p *stepPace) work() uint32 {
	if p.largeSteps >= maxLargeSteps {
		return minStepWork
	}
	return uint32(min(max(float64(p.commit)/cmp.Or(p.workNS, assumedWorkNS), minStepWork), store.MaxBackgroundWork))
}

// measure records a step that asked for so much work. Its cost is nil if it was not applied.
func (p *stepPace) measure(work uint32, latency time.Duration, cost *stepCost) {
	// One slow commit must not cause a large step.
	if p.latency = min(latency, p.latency+p.latency/8+time.Millisecond/2); cost == nil {
		return
	}
	// Followers that are short of CPU acknowledge a step only after applying the previous one. If that
	// counted, each step would be larger than the last. So the estimate rises only after a small step.
	if p.largeSteps == 0 {
		p.commit = 2*p.commit + time.Millisecond/2
	}
	p.commit = min(p.commit, max(latency-cost.took, 0))
	if p.largeSteps++; work == minStepWork {
		p.largeSteps = 0
	}
	if cost.took == 0 || cost.work < minStepWork/2 {
		p.workNS = 0 // the backlog has ended, and the next may be of another kind
		return
	}
	old := cmp.Or(p.workNS, assumedWorkNS)
	p.workNS = old + (float64(cost.took)/float64(cost.work)-old)/8
}

// tick proposes a step of background work, and waits until it is applied or given up. It returns false
// if the member no longer leads that term.
func (n *Node) tick(lead *groupcommit.Leadership, pace *stepPace) bool {
	// The entry that caused the work does not compete with it, so the first step only finds out.
	first := time.Since(pace.ended) > stepQuiet
	if n.store.Index() > pace.index && !first {
		pace.busyUntil = time.Now().Add(stepQuiet)
	}
	expire := &trivetpb.Expire{}
	command := &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: expire}}
	switch level := n.store.Level(); {
	case !first && !time.Now().Before(pace.busyUntil):
	case level >= store.LevelMeter:
		expire.Work = pace.work()
	case n.store.Building():
		expire.BuildKeys = uint32(max(pace.latency/latencyPerKey, minBuildKeys))
		if needed, _ := store.LevelOf(command); needed > level {
			expire.BuildKeys = 0
		}
		time.Sleep(min(pace.latency, maxBuildPause))
	}
	encoded, _ := command.MarshalVT() // cannot fail
	start, before := time.Now(), n.store.Index()
	proposed := n.awaitProposed(n.proposer.ProposeExpire(lead, encoded))
	pace.measure(expire.Work, time.Since(start), n.lastStep.Swap(nil))
	pace.index, pace.ended = before+1, time.Now()
	return proposed
}
