package raftnode

import (
	"time"

	"trivet/raftnode/internal/groupcommit"
	"trivet/trivetpb"
)

// The replicated clock. Whatever ends by itself (a lease, a session, somebody's
// wait for a lock, a remembered answer, history) ends by an entry of the log,
// when the clock that its leader wrote into it has come to the deadline. The
// clock is the leader's monotonic time since its term's marker was applied,
// added to the clock of the state at that moment (groupcommit.Leadership.Now). So
//
//   - it never runs ahead of the time that passed under leaders: nothing ends
//     early, whatever wall clocks say, and time without a leader is not counted;
//   - it falls behind, when a leader dies, by what has passed since that leader's
//     last entry. While anything has a deadline, the leader therefore writes an
//     entry from time to time though nothing is due: no later than a twentieth
//     of what is left until the nearest deadline after the last entry, within
//     tickLeast and tickMost. So the death of a leader puts off a lease of ten
//     seconds by half a second at most.
//
// The clock counts whole milliseconds, so a deadline is rounded down. Nothing
// ends before the millisecond of its deadline is over (groupcommit.Queue.ProposeExpire).
//
// A cluster in which nothing has a deadline writes nothing.

const (
	tickLeast = 250 // ms
	tickMost  = 10_000
)

// nextTick is when, by the replicated clock, an entry is due whose own clock is
// at, and whose nearest deadline is deadline.
func nextTick(clock, deadline uint64) uint64 {
	left := deadline - min(deadline, clock)
	return min(deadline, clock+min(max(left/20, tickLeast), tickMost))
}

// keepTime proposes the clock's entries while this node leads. It runs until the
// node stops.
func (n *Node) keepTime() {
	for {
		wait := make(<-chan time.Time)
		if lead := n.proposer.Leading(); lead != nil {
			if deadline, ok := n.store.NextDeadline(); ok {
				due, now := nextTick(n.store.ClockMS(), deadline)+1, lead.Now() // when that millisecond is over
				if now >= due {
					if n.tick(lead) {
						continue // look again: there may be more to end
					}
					due = now + tickLeast
				}
				timer := time.NewTimer(time.Duration(due-now) * time.Millisecond)
				wait = timer.C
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

// wakeClock has keepTime look again.
func (n *Node) wakeClock() {
	select {
	case n.clockWake <- struct{}{}:
	default:
	}
}

// tick proposes an entry that ends what is due, and waits until it is applied
// or given up; false if the node does not lead that term any more.
func (n *Node) tick(lead *groupcommit.Leadership) bool {
	return n.awaitProposed(n.proposer.ProposeExpire(lead, expireCommand))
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

// expireCommand is an encoded trivetpb.Command with an Expire.
var expireCommand = func() []byte {
	b, err := (&trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}).MarshalVT()
	if err != nil {
		panic(err) // it has no field
	}
	return b
}()
