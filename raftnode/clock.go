package raftnode

import (
	"math"
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// The replicated clock. Whatever ends by itself (a lease, a session, somebody's
// wait for a lock, a remembered answer, history) ends by an entry of the log,
// when the clock that its leader wrote into it has come to the deadline. The
// clock is the leader's monotonic time since its term's marker was applied,
// added to the clock of the state at that moment (groupcommit.Leadership.Now). So
//
//   - it never runs ahead of the time that passed under leaders: nothing ends
//     early, whatever wall clocks say, and time without a leader is not counted;
//   - it stops while the leader's entries are overdue, because nobody can renew
//     then either (groupcommit/clock.go);
//   - it falls behind, when a leader dies, by what has passed since that leader's
//     last entry. While anything has a deadline, the leader therefore writes an
//     entry from time to time though nothing is due: no later than a twentieth
//     of what is left until the nearest deadline after the last entry, within
//     minTickMS and maxTickMS. So the death of a leader puts off a lease of ten
//     seconds by half a second at most.
//
// The clock counts whole milliseconds, so a deadline is rounded down. Nothing
// ends before the millisecond of its deadline is over (groupcommit.Queue.ProposeExpire).
//
// A cluster in which nothing has a deadline writes nothing.

const (
	minTickMS = 250 // ms
	maxTickMS = 10_000
)

// nextTick is when, by the replicated clock, an entry is due whose own clock is
// at, and whose nearest deadline is deadline.
func nextTick(clock, deadline uint64) uint64 {
	left := deadline - min(deadline, clock)
	return min(deadline, clock+min(max(left/20, minTickMS), maxTickMS))
}

// tickDue returns the replicated clock at which runClock proposes its next entry, or false if nothing
// has a deadline.
func (n *Node) tickDue() (clockMS uint64, ok bool) {
	deadline, ok := n.store.NextDeadline()
	return nextTick(n.store.ClockMS(), deadline) + 1, ok // when that millisecond is over
}

// runClock proposes the clock's entries while this node leads. It runs until the
// node stops.
func (n *Node) runClock() {
	var pace stepPace
	for {
		wait := make(<-chan time.Time)
		if lead := n.proposer.Leading(); lead != nil {
			ms := n.untilTick(lead)
			if ms == 0 {
				if n.tick(lead, &pace) {
					continue // there may be more to end
				}
				ms = minTickMS
			}
			if ms != math.MaxUint64 {
				wait = time.After(time.Duration(ms) * time.Millisecond)
			}
		}
		select {
		case <-wait:
		case <-n.clockWake:
		case <-n.ctx.Done():
			return
		}
	}
}

// untilTick returns the milliseconds until runClock has to look again: 0 if an entry is due, and the
// maximum if nothing has a deadline.
func (n *Node) untilTick(lead *groupcommit.Leadership) uint64 {
	ms := uint64(math.MaxUint64)
	if due, ok := n.tickDue(); ok {
		ms = due - min(due, lead.Now())
	}
	if date, ok := n.store.NextDate(); ok {
		ms = min(ms, date-min(date, n.unixMS()), minTickMS) // wall clocks can jump
	}
	return ms
}

// unixMS returns the time that a majority of voters has reached, for expires_at and run_at. It is 0 if
// that is unknown, or if some member may not support it.
func (n *Node) unixMS() uint64 {
	if n.level.Load() < store.LevelDated {
		return 0
	}
	return min(n.clocks.Majority(raftconf.Voters(n.configuration()), n.cfg.ID, n.wallClock()), store.MaxUnixMS)
}

func (n *Node) wallClock() time.Time {
	if n.cfg.clockSkew != nil {
		return time.Now().Add(n.cfg.clockSkew())
	}
	return time.Now()
}

// wakeClock has runClock look again.
func (n *Node) wakeClock() {
	select {
	case n.clockWake <- struct{}{}:
	default:
	}
}

// awaitProposed waits for a command of the leader's own, by what the proposer returned for it; false if it was not proposed.
func (n *Node) awaitProposed(done <-chan struct{}) bool {
	if done == nil {
		return false
	}
	select {
	case <-done:
	case <-n.ctx.Done():
	}
	return true
}
