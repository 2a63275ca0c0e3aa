package raftnode

import (
	"cmp"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/store"
)

// Background work (store/apply_background.go) is proposed in steps, one log entry each. On an idle cluster it runs at
// full speed. While there are other writes, a step is sized to take about as long to apply as to commit. Writes
// are thus delayed in proportion to their latency, a follower of half the leader's speed keeps up, and a
// saturated cluster still makes progress.
const (
	// stepQuiet is how long after the last other write the cluster counts as idle.
	stepQuiet = 250 * time.Millisecond
	// assumedWorkNS is the time to apply one unit of work, in nanoseconds, until it has been measured. It is
	// twice the time for which the store's work meter is calibrated. Ordinary documents take about 20.
	assumedWorkNS = 100
	// minStepWork is the size of the smallest step, in units of work: enough to expire about 200 keys.
	minStepWork = 3 << 13
	// maxLargeSteps is the number of consecutive large steps after which a step of minStepWork is forced,
	// because only a small step reveals the commit latency.
	maxLargeSteps = 7
)

// stepCost is how long a step took to apply, and its work.
type stepCost struct {
	took time.Duration
	work uint64
}

// stepPace sizes the steps of background work. It belongs to runClock.
type stepPace struct {
	index uint64 // expected log index of the last step: the applied index when it was proposed, plus 1
	// commit estimates a step's commit latency: its total latency, without the time to apply it or to wait for
	// the previous step.
	commit time.Duration
	workNS float64 // moving average of the nanoseconds per unit of work; 0 if unknown
	// largeSteps counts the steps since the last one of minStepWork.
	largeSteps int
	ended      time.Time // when the last step ended
	busyUntil  time.Time
}

// work returns the size of the next step, in units of work, while there are other writes.
func (p *stepPace) work() uint32 {
	if p.largeSteps >= maxLargeSteps {
		return minStepWork
	}
	return uint32(min(max(float64(p.commit)/cmp.Or(p.workNS, assumedWorkNS), minStepWork), store.MaxBackgroundWork))
}

// measure updates the estimates after a step that requested the given units of work. cost is nil if the step
// was not applied.
func (p *stepPace) measure(work uint32, latency time.Duration, cost *stepCost) {
	if cost == nil {
		return
	}
	// Followers that are short of CPU acknowledge a step only after applying the previous one. If that wait
	// counted as commit latency, each step would be larger than the last. So the estimate rises only after a
	// small step.
	if p.largeSteps == 0 {
		p.commit = 2*p.commit + time.Millisecond/2
	}
	p.commit = min(p.commit, max(latency-cost.took, 0))
	if p.largeSteps++; work == minStepWork {
		p.largeSteps = 0
	}
	if cost.took == 0 || cost.work < minStepWork/2 {
		p.workNS = 0 // the backlog is done, and the next one may cost differently
		return
	}
	old := cmp.Or(p.workNS, assumedWorkNS)
	p.workNS = old + (float64(cost.took)/float64(cost.work)-old)/8
}

// tick proposes a step of background work, and waits until it is applied or abandoned. It returns false if the
// step was not proposed, for example because the term has ended or leadership is being transferred.
func (n *Node) tick(lead *groupcommit.Leadership, pace *stepPace) bool {
	// The entry that caused the background work is not a competing write. So the first step after a pause is
	// paced, but does not mark the cluster as busy; the next step sees whether other writes have arrived.
	first := time.Since(pace.ended) > stepQuiet
	if n.store.Index() > pace.index && !first {
		pace.busyUntil = time.Now().Add(stepQuiet)
	}
	expire := &trivetpb.Expire{}
	if first || time.Now().Before(pace.busyUntil) {
		expire.Work = pace.work()
	}
	command := &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: expire}}
	encoded, _ := command.MarshalVT() // cannot fail
	start, before := time.Now(), n.store.Index()
	proposed := n.awaitProposed(n.proposer.ProposeExpire(lead, encoded))
	pace.measure(expire.Work, time.Since(start), n.lastStep.Swap(nil))
	pace.index, pace.ended = before+1, time.Now()
	return proposed
}
