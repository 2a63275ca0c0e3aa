package raftnode

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Heartbeats have their own goroutines, so a leader whose Raft loop or apply loop is blocked would remain
// leader. This file makes it step down, but only if a quorum of other voters proves that it is not blocked too:
// an election cannot shorten a long restore or a stall of shared storage. Nothing here may wait for the store's
// lock, the disk or the logger.

// A tick is one heartbeat timeout. Ticks are counted rather than timed, so that a pause of the whole process
// counts as only one.
const (
	// suspectTicks is the number of ticks without progress before the other voters are tested.
	suspectTicks = 3
	// provenTicks is the number of consecutive tests that a quorum of other voters must pass before the leader
	// steps down.
	provenTicks = 4
	// maxExcusedTicks caps the longer wait that a leader is granted for an entry that was slow on the other
	// voters too.
	maxExcusedTicks = 120
)

// loopWatch publishes the state of the Raft loop and the apply loop to other goroutines.
type loopWatch struct {
	// applying is the index of the last entry in the batch that is being applied, or 0 if the state machine is
	// idle.
	applying atomic.Uint64
	// stuck is set while the member is blocked and a quorum of other voters is not. The member then steps down,
	// and does not campaign.
	stuck atomic.Bool
	// unready makes Ready fail. It is set with stuck, and also if stuck would be set had the unreachable voters
	// passed the tests.
	unready atomic.Bool
}

// watchedFSM maintains loopWatch.applying.
type watchedFSM struct{ *fsm }

func (w watchedFSM) ApplyBatch(logs []*raft.Log) []any {
	w.n.loops.applying.Store(logs[len(logs)-1].Index)
	defer w.n.loops.applying.Store(0)
	return w.fsm.ApplyBatch(logs)
}

// blocked reports whether an entry is being applied or is waiting to be, or raft's main goroutine does not
// respond. The caller has seen no progress beyond applied.
func (n *Node) blocked(applied uint64) bool {
	if commit := n.raft.CommitIndex(); n.loops.applying.Load() != 0 || commit > applied && commit == n.raft.LastIndex() {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.Heartbeat)
	defer cancel()
	return !n.failover.RaftResponds(ctx)
}

// stall is a period in which a member applies nothing.
type stall struct {
	applied uint64
	began   time.Time
	ticks   int
	// tested is the time from began to the last test of the other voters. excused is the part of that time in
	// which they were blocked too.
	tested, excused time.Duration
	// proven counts the consecutive tests that a quorum of other voters passed. likely also counts the tests
	// that a quorum would have passed if the unreachable voters had.
	proven, likely int
}

// giveWayWhenStuck makes a blocked leader step down once a quorum of other voters has proved that it is not
// blocked too. It runs until the member stops.
func (n *Node) giveWayWhenStuck() {
	tick := time.NewTicker(n.cfg.Timing.Heartbeat)
	defer tick.Stop()
	var s stall
	for {
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
		term, applied := n.leads(), n.store.Index()
		if term == 0 && s.ticks == 0 || applied != s.applied || !n.blocked(applied) {
			s = stall{applied: applied, began: time.Now()}
			n.loops.stuck.Store(false)
			n.loops.unready.Store(false)
			continue
		}
		n.extendStall(&s)
		if n.store.Index() != applied {
			continue
		}
		needed := min(max(provenTicks, int(s.excused/n.cfg.Timing.Heartbeat)), maxExcusedTicks)
		stuck := s.proven >= needed
		n.loops.unready.Store(s.likely >= needed)
		was := n.loops.stuck.Swap(stuck)
		if stuck {
			n.transport.Abdicate(term)
		}
		if stuck && !was {
			took := time.Since(s.began).Round(time.Millisecond)
			n.spawn(func() {
				n.log.Error("this member is stuck while a quorum is not; giving up leadership", "applied", applied, "stalled", took)
			})
		}
	}
}

// extendStall adds a tick to a stall and, from suspectTicks on, tests the other voters and updates the stall's
// counts.
func (n *Node) extendStall(s *stall) {
	if s.ticks++; s.ticks < suspectTicks {
		return
	}
	// The entry being applied may be slow on every member, so a voter at the same applied index does not count
	// as making progress. A voter that is further behind does count, because it may need a working leader to
	// catch up.
	inEntry, overtaken := n.loops.applying.Load() > s.applied, false
	able, unknown, quorum := n.testOthers(func(applied uint64) bool {
		overtaken = overtaken || applied > s.applied
		return !inEntry || applied != s.applied
	})
	step := time.Since(s.began) - s.tested
	s.tested += step
	switch shared := able == 0 || able+unknown < quorum || inEntry && !overtaken; {
	case shared:
		if s.proven, s.likely = 0, 0; inEntry {
			s.excused += step
		}
	case able < quorum:
		s.proven, s.likely = 0, s.likely+1
	default:
		s.proven, s.likely = s.proven+1, s.likely+1
	}
}
