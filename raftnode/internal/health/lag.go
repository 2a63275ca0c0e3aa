package health

import (
	"slices"
	"time"
)

const (
	// A member falls behind at a lag of behindTicks, and has caught up at caughtUpTicks. With the error of the
	// measurement, behindTicks is still less than the timeout of a read.
	behindTicks, caughtUpTicks = 4, 2
	// minLagHoldTicks is how long a member that fell behind while it served must keep up. It doubles at each relapse.
	minLagHoldTicks = 16
	// maxAwaited bounds the memory of a member that applies nothing.
	maxAwaited = 1024
)

// lag tracks how long entries that a quorum of other voters has applied take to be applied here. It uses their
// reports, because the leader's commit index arrives behind the very entries that are late.
type lag struct {
	awaited []awaited // oldest first
	// recent need not be long in consecutive ticks: a member on a slow link advances by large batches or snapshots.
	recent          series
	hold, heldUntil int
	// catchingUp is true if the member is behind because of a start, a snapshot or a partition, which is no fault.
	catchingUp bool
}

// awaited is an index that the quorum was first known to have applied at a tick.
type awaited struct {
	index   uint64
	tick    int
	serving bool // this member, at that tick
}

// Behind returns nil unless the member applies entries much later than a healthy quorum. It does not block.
func (j *Judge) Behind() *Verdict { return j.behind.Load() }

// quorumApplied returns the last entry that a quorum of other voters has applied, or 0.
func (j *Judge) quorumApplied() uint64 {
	var indexes []uint64
	for _, l := range j.links {
		indexes = append(indexes, l.report.AppliedIndex)
	}
	if len(indexes) < j.quorum {
		return 0
	}
	slices.Sort(indexes)
	return indexes[len(indexes)-j.quorum]
}

// measureLag returns the age in ticks of the oldest entry that the member lacks.
func (j *Judge) measureLag(s State) int {
	l := &j.lag
	l.awaited = slices.DeleteFunc(l.awaited, func(a awaited) bool { return a.index <= s.Applied })
	switch index, last := j.quorumApplied(), len(l.awaited)-1; {
	case index <= s.Applied, last >= 0 && index <= l.awaited[last].index:
	case len(l.awaited) == maxAwaited:
		l.awaited[last].index = index
	default:
		l.awaited = append(l.awaited, awaited{index, j.now, s.Ready})
	}
	if len(l.awaited) == 0 {
		return 0
	}
	return j.now - l.awaited[0].tick
}

// judgeLag updates Behind.
func (j *Judge) judgeLag(s State) {
	l, ticks, held := &j.lag, j.measureLag(s), j.Behind()
	found := &Verdict{Cause: Lag, Delay: time.Duration(ticks) * j.tick}
	l.recent.observe(found.Delay)
	l.recent.tick()
	// Waits for a CPU are judged as such, because they may be overload.
	late := min(found.Delay, l.recent.occasional()) >= max(behindTicks*j.tick, ratio*j.occasional[CPU])
	switch {
	case len(j.healthyPeers(max(found.Delay, behindTicks*j.tick), "")) < j.quorum:
		if held != nil && !l.catchingUp {
			l.hold /= 2 // the next verdict is no relapse
		}
		l.recent = series{} // gives the peers' reports time to show who else stands aside
		j.behind.Store(nil)
		return
	case held == nil && !late:
		return
	case held == nil:
		if j.now > l.heldUntil+maxHoldTicks {
			l.hold = 0
		}
		if l.catchingUp = !l.awaited[0].serving; !l.catchingUp {
			l.hold = min(max(2*l.hold, minLagHoldTicks), maxHoldTicks)
		}
	case ticks <= caughtUpTicks:
		if l.catchingUp || j.now >= l.heldUntil {
			j.behind.Store(nil)
		}
		return
	}
	if !l.catchingUp {
		l.heldUntil = j.now + l.hold
	}
	j.behind.Store(found)
	j.stillSlow()
}
