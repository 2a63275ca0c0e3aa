package raftnode

import (
	"math"
	"slices"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// The replicated clock
//
// Leases, sessions, lock waits, cached results and history all expire through the log, when an entry's clock
// reaches their deadline. The leader computes that clock as the state's clock at its term-start entry plus the
// monotonic time since then (groupcommit.Leadership.Now). Therefore:
//
//   - It never runs faster than real time, and does not run without a leader. Nothing expires early, whatever
//     the wall clocks say.
//   - It stops while the leader's entries are overdue, because renewals cannot commit then either
//     (groupcommit/clock.go).
//   - When a leader dies, it loses the time since that leader's last entry. To bound the loss, the leader
//     writes ticks while anything has a deadline. Their interval is a twentieth of the time to the nearest
//     deadline, clamped to [minTickMS, maxTickMS]. The lost time thus extends a ten-second lease by at most
//     half a second.
//
// The clock counts whole milliseconds, so deadlines are rounded down. Nothing expires until its deadline's
// millisecond has fully elapsed (groupcommit.Queue.ProposeExpire).
//
// A cluster without deadlines writes no ticks.

const (
	minTickMS = 250
	maxTickMS = 10_000
)

// nextTick returns the replicated clock at which the next entry is due, given the last entry's clock and the
// nearest deadline.
func nextTick(clock, deadline uint64) uint64 {
	left := deadline - min(deadline, clock)
	return min(deadline, clock+min(max(left/20, minTickMS), maxTickMS))
}

// tickDue returns the replicated clock at which runClock proposes its next entry, or false if nothing
// has a deadline.
func (n *Node) tickDue() (clockMS uint64, ok bool) {
	deadline, ok := n.store.NextDeadline()
	return nextTick(n.store.ClockMS(), deadline) + 1, ok // +1, so that the deadline's millisecond has fully elapsed
}

// runClock proposes ticks and background work while this member leads. It runs until the member stops.
func (n *Node) runClock() {
	var pace stepPace
	for {
		wait := make(<-chan time.Time)
		frozenMS := n.clocks.NextFreeze()
		if frozenMS != 0 {
			n.wakeClock() // the time stands still until the next round
		}
		if lead := n.proposer.Leading(); lead != nil {
			if frozenMS != 0 {
				n.extendTTLs(lead, frozenMS)
			}
			ms := n.untilTick(lead)
			if ms == 0 {
				if n.tick(lead, &pace) {
					continue // more background work may be due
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

// extendTTLs corrects the real-time TTLs that may have started after this host was frozen, at sinceMS or later, and
// before a probe showed that. Their deadlines are early by the length of the pause.
func (n *Node) extendTTLs(lead *groupcommit.Leadership, sinceMS uint64) {
	extend := func(ids []uint64) bool {
		command := &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{Extend: ids}}}
		encoded, _ := command.MarshalVT() // cannot fail
		return n.awaitProposed(n.proposer.ProposeExpire(lead, encoded))
	}
	if !extend(nil) { // the view must include the entries that are in flight
		return
	}
	view, err := n.store.View(0)
	if err != nil {
		return // a restore is replacing the state
	}
	ids := view.TTLsSince(sinceMS)
	view.Close()
	for some := range slices.Chunk(ids, store.MaxExtended) {
		if !extend(some) {
			return
		}
	}
}

// untilTick returns how many milliseconds runClock may sleep: 0 if an entry is due, and math.MaxUint64 if
// nothing has a deadline.
func (n *Node) untilTick(lead *groupcommit.Leadership) uint64 {
	ms := uint64(math.MaxUint64)
	if due, ok := n.tickDue(); ok {
		ms = due - min(due, lead.Now())
	}
	if date, ok := n.store.NextDate(); ok {
		now := n.WallTime()
		if now.MajorityMS != 0 && n.store.HasProvisional() {
			return 0
		}
		ms = min(ms, date-min(date, now.MajorityMS), minTickMS) // recheck often, because wall clocks can jump
	}
	return ms
}

// WallTime returns what this member knows of the voters' wall clocks. The leader's decides expires_at, run_at
// and the real-time deadlines of TTLs, including those of API tokens.
func (n *Node) WallTime() store.WallTime {
	majority, latest := n.clocks.Read(raftconf.Voters(n.configuration()), n.cfg.ID, n.wallClock())
	return store.WallTime{MajorityMS: min(majority, store.MaxUnixMS), LatestMS: min(latest, store.MaxUnixMS)}
}

func (n *Node) wallClock() time.Time {
	if n.cfg.clockSkew != nil {
		return time.Now().Add(n.cfg.clockSkew())
	}
	return time.Now()
}

// wakeClock makes runClock recompute its next deadline.
func (n *Node) wakeClock() {
	select {
	case n.clockWake <- struct{}{}:
	default:
	}
}

// awaitProposed waits until a leader command is applied or abandoned, or the member stops. It returns false if
// done is nil, which means that the command was not proposed.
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
