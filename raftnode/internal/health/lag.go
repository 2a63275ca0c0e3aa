package health

import (
	"slices"
	"time"
)

const (
	// A member counts as behind at a lag of behindTicks, and as caught up again at caughtUpTicks. Even with the
	// measurement's error, behindTicks is less than the timeout of a read.
	behindTicks, caughtUpTicks = 4, 2
	// minLagHoldTicks is how long a member that fell behind while it was serving must keep up before its
	// verdict is lifted. It doubles at each relapse.
	minLagHoldTicks = 16
	// lostTicks is how long a member's log may lack an entry that the leader has applied, before the member
	// counts as behind even if the quorum seems to need it.
	lostTicks = 32
	// maxAwaited limits the length of a trail, which would grow forever on a member that applies nothing.
	maxAwaited = 1024
)

// lag tracks how much later than a quorum of other voters this member applies entries. It uses their reports,
// because the leader's commit index arrives after the very entries that are late.
type lag struct {
	// applied tracks how far this member's applied index trails the quorum's. stored tracks how far its log
	// trails the leader's applied index, and quorum how far the quorum's applied index does.
	applied, stored, quorum trail
	// recent and recentQuorum hold the lag of this member and of the quorum at each tick. The lag need not be
	// high in consecutive ticks, because a member on a slow link advances by large batches or snapshots.
	recent, recentQuorum series
	hold, heldUntil      int
	// catchingUp is set if the member is behind because of a start, a snapshot or a partition, and so is not at
	// fault.
	catchingUp bool
}

// trail measures how long one log position, such as this member's applied index, trails another. It holds the
// indexes that the first position has yet to reach, oldest first.
type trail []awaited

// awaited is an index that the leading position has reached, with the tick at which that became known.
type awaited struct {
	index   uint64
	tick    int
	serving bool // whether this member was ready at that tick
}

// Behind returns a verdict if the member applies entries much later than a healthy quorum, and otherwise nil.
// It does not block.
func (j *Judge) Behind() *Verdict { return j.behind.Load() }

// Lagging reports whether Behind or Verdict returns a verdict, and the member also trailed the quorum at the
// last tick. A verdict alone may remain after the member has caught up. It does not block.
func (j *Judge) Lagging() bool {
	return j.lagging.Load() && (j.Behind() != nil || j.Verdict() != nil)
}

// quorumApplied returns the highest index that a quorum of other voters has applied, or 0 if too few have
// reported.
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

// age updates the trail with the trailing position and the leading position's latest index. It returns the age
// in ticks of the oldest index that has not been reached, or 0.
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

// measureLag returns two ages in ticks: of the oldest entry that a quorum has applied but this member has not,
// and of the oldest entry that the leader has applied but this member's log lacks.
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

// judgeLag sets, extends or lifts the verdict that Behind returns.
func (j *Judge) judgeLag(s State) {
	l, held := &j.lag, j.Behind()
	ticks, missing := j.measureLag(s)
	j.lagging.Store(ticks > caughtUpTicks || missing >= lostTicks)
	found := &Verdict{Cause: Lag, Delay: time.Duration(ticks) * j.tick}
	l.recent.observe(found.Delay)
	l.recent.tick()
	// If CPU delays can explain the lag, leave it to judgeDelays, because the cause may be overload. Nor does
	// lag count if the quorum trails the leader too: all followers then advance by large batches, and which one
	// is last is chance.
	late := min(found.Delay, l.recent.occasional()) >= max(behindTicks*j.tick, ratio*j.occasional[CPU], ratio*l.recentQuorum.latest())
	needed := len(j.healthyPeers(max(found.Delay, behindTicks*j.tick), "")) < j.quorum
	switch {
	case needed && missing >= lostTicks && j.links[s.Leader] != nil:
		// The quorum seems to need this member, but an entry that its log lacks was committed. That proves that
		// there is a quorum without it, perhaps among voters that it has not learned of. The members of that
		// quorum have the entry, so this case cannot apply to them.
		if held == nil {
			l.catchingUp = !l.stored[0].serving
		}
		j.behind.Store(&Verdict{Cause: Lag, Delay: time.Duration(missing) * j.tick})
		return
	case needed:
		if held != nil && !l.catchingUp {
			l.hold /= 2 // lifted because the quorum needs this member, so the next verdict is not a relapse
		}
		l.recent = series{} // start over, so that the peers' reports can show which of them are slow too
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
