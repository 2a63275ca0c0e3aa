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
	// lostTicks is how long a member's log may lack an entry that the leader has applied.
	lostTicks = 32
	// maxAwaited bounds the memory of a member that applies nothing.
	maxAwaited = 1024
)

// lag tracks how long entries that a quorum of other voters has applied take to be applied here. It uses their
// reports, because the leader's commit index arrives behind the very entries that are late.
type lag struct {
	// applied trails the quorum. stored is this member's log, and quorum what the quorum has applied; both trail the leader.
	applied, stored, quorum trail
	// recent need not be long in consecutive ticks: a member on a slow link advances by large batches or snapshots.
	recent, recentQuorum series
	hold, heldUntil      int
	// catchingUp is true if the member is behind because of a start, a snapshot or a partition, which is no fault.
	catchingUp bool
}

// trail holds the indexes that one position in the log has yet to reach, oldest first.
type trail []awaited

// awaited is an index that another position was first known to have reached at a tick.
type awaited struct {
	index   uint64
	tick    int
	serving bool // this member, at that tick
}

// Behind returns nil unless the member applies entries much later than a healthy quorum. It does not block.
func (j *Judge) Behind() *Verdict { return j.behind.Load() }

// Lagging reports whether the member is behind or slow, and has not caught up at present. A verdict alone
// outlasts its evidence. It does not block.
func (j *Judge) Lagging() bool {
	return j.lagging.Load() && (j.Behind() != nil || j.Verdict() != nil)
}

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

// age returns for how many ticks a position has lacked the oldest index that it awaits.
func (t *trail) age(position uint64, next awaited) int {
	*t = slices.DeleteFunc(*t, func(a awaited) bool { return a.index <= position })
	switch last := len(*t) - 1; {
	case next.index <= position, last >= 0 && next.index <= (*t)[last].index:
	case len(*t) == maxAwaited:
		(*t)[last].index = next.index
	default:
		*t = append(*t, next)
	}
	if len(*t) == 0 {
		return 0
	}
	return next.tick - (*t)[0].tick
}

// measureLag returns the age in ticks of the oldest entry that the member has not applied, and of the oldest that its log lacks.
func (j *Judge) measureLag(s State) (applied, stored int) {
	l, quorum, leader := &j.lag, j.quorumApplied(), awaited{tick: j.now, serving: s.Ready}
	if link := j.links[s.Leader]; link != nil {
		leader.index = link.report.AppliedIndex
	}
	if quorum == 0 {
		l.quorum = nil
	} else {
		l.recentQuorum.observe(time.Duration(l.quorum.age(quorum, leader)) * j.tick)
	}
	l.recentQuorum.tick()
	return l.applied.age(s.Applied, awaited{quorum, j.now, s.Ready}), l.stored.age(max(s.Stored, s.Applied), leader)
}

// judgeLag updates Behind.
func (j *Judge) judgeLag(s State) {
	l, held := &j.lag, j.Behind()
	ticks, missing := j.measureLag(s)
	j.lagging.Store(ticks > caughtUpTicks || missing >= lostTicks)
	found := &Verdict{Cause: Lag, Delay: time.Duration(ticks) * j.tick}
	l.recent.observe(found.Delay)
	l.recent.tick()
	// Waits for a CPU are judged as such, because they may be overload. If the quorum trails the leader too, all
	// followers advance by large batches, and which of them is last is chance.
	late := min(found.Delay, l.recent.occasional()) >= max(behindTicks*j.tick, ratio*j.occasional[CPU], ratio*l.recentQuorum.latest())
	needed := len(j.healthyPeers(max(found.Delay, behindTicks*j.tick), "")) < j.quorum
	switch {
	case needed && missing >= lostTicks && j.links[s.Leader] != nil:
		// The commit proves that there is a quorum without this member, even if it is among voters that the member has
		// not learned of. That quorum has every such entry, so this cannot apply to it.
		if held == nil {
			l.catchingUp = !l.stored[0].serving
		}
		j.behind.Store(&Verdict{Cause: Lag, Delay: time.Duration(missing) * j.tick})
		return
	case needed:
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
		if l.catchingUp = !l.applied[0].serving; !l.catchingUp {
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
