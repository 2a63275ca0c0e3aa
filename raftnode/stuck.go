package raftnode

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Heartbeats have their own goroutines, so a leader whose Raft loop or apply loop is blocked would stay in office. It gives
// way instead, but only while a quorum of other voters proves that it is not blocked too: an election cannot shorten a long
// restore or a stall of shared storage. Nothing here may wait for the store's lock, the disk or the logger.

// These count heartbeat timeouts. They are counted rather than timed, so that a pause of the process is one tick.
const (
	// suspectTicks without progress pass before the other voters are tested.
	suspectTicks = 3
	// provenTicks consecutive tests must succeed.
	provenTicks = 4
	// maxExcusedTicks limits how much longer a leader may take for an entry on which the others were slow too.
	maxExcusedTicks = 120
)

// loopWatch is what other goroutines know about the loops.
type loopWatch struct {
	// applying is the last entry of the state machine's current call, or 0 if it is idle.
	applying atomic.Uint64
	// stuck is set once the member has given way, for as long as the reasons hold. It then does not campaign.
	stuck atomic.Bool
	// unready is set then too, and if only unreachable voters keep it from giving way.
	unready atomic.Bool
}

// watchedFSM maintains loopWatch.applying.
type watchedFSM struct{ *fsm }

func (w watchedFSM) ApplyBatch(logs []*raft.Log) []any {
	w.n.loops.applying.Store(logs[len(logs)-1].Index)
	defer w.n.loops.applying.Store(0)
	return w.fsm.ApplyBatch(logs)
}

// blocked reports whether this member has work that it is not doing.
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
	// tested is the time from began to the last test, and excused the part of it in which the other voters were held up too.
	tested, excused time.Duration
	// proven counts the consecutive tests that a quorum passed, and likely those that it would have passed with the unreachable voters.
	proven, likely int
}

// giveWayWhenStuck runs until the member stops.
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
		n.extend(&s)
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

// extend adds a tick to a stall.
func (n *Node) extend(s *stall) {
	if s.ticks++; s.ticks < suspectTicks {
		return
	}
	// An entry may be slow for all. A voter that has yet to reach it still counts, because it may need a leader to catch up.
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
