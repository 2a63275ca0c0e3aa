package groupcommit

import (
	"cmp"
	"slices"

	"trivet/internal/trivetpb"
)

// The state machine defers the expensive commands of an entry that has used up its work limit (store/apply_work.go).
// They wait on the member that their caller is connected to, so that they occupy no forwarded batch. Batches of
// deferred commands alternate with ordinary batches, and the deferred proposals take turns among themselves. So
// any other write waits for about one expensive entry, however many commands are deferred.
//
// Only the first command of an entry is sure to fit within the limit. So the proposal that has waited longest
// for its turn goes first, and a batch that made no progress is followed by a batch of one command. If even
// that command is deferred, it is waiting for the deletion of overdue keys (store/leases_dated.go), which can take
// many entries, so its turn ends anyway.

// deferredQueue holds deferred commands. It is used under Queue.mu.
type deferredQueue struct {
	queue []segment
	// limit is the maximum number of commands in the next batch. It is twice the number of commands in the last
	// batch that were not deferred again, because a command that is deferred again is also written to the log
	// again.
	limit int
	// inFlight is the one batch of deferred commands that has no outcome yet, or nil.
	inFlight *Batch
	hadTurn  bool   // set if the last small batch was taken from this queue
	turns    uint64 // the last value assigned to a Proposal.turn
}

// hasSmall reports whether any commands outside the bulkQueue may be sent.
func (q *Queue) hasSmall() bool { return len(q.queue) > 0 || q.deferred.ready() }

func (d *deferredQueue) ready() bool { return len(d.queue) > 0 && d.inFlight == nil }

// take takes the next batch of small proposals, alternating between the ordinary and the deferred queue. Its
// results are those of takeFrom.
func (q *Queue) take(forward bool) (g *Batch, more bool) {
	d := &q.deferred
	if d.hadTurn = d.ready() && (!d.hadTurn || len(q.queue) == 0); !d.hadTurn {
		return q.takeFrom(&q.queue, q.overtake(), forward)
	}
	slices.SortStableFunc(d.queue, func(a, b segment) int { return cmp.Compare(a.p.turn, b.p.turn) })
	d.inFlight, more = q.takeFrom(&d.queue, min(max(d.limit, 1), maxBatchCommands), forward)
	return d.inFlight, more
}

// ended is called when a batch is no longer in flight, before its commands are settled.
func (d *deferredQueue) ended(g *Batch) {
	if d.inFlight != g {
		return
	}
	d.inFlight, d.limit = nil, 2*g.count
	if g.count == 1 {
		d.endTurn(g.segments[0].p)
	}
}

func (d *deferredQueue) endTurn(p *Proposal) {
	d.turns++
	p.turn = d.turns
}

// retriesAtFront reports whether the leader retries a deferred command itself, at the front of its queue. It
// does so for a command that was forwarded alone, which might otherwise never be first in an entry. A command
// that was deferred although it was first goes back to the member that forwarded it, whose other writes need
// the slot.
func retriesAtFront(p *Proposal, position int, r *trivetpb.Result) bool {
	return position > 0 && p.forwarded && len(p.commands) == 1 && r.Problem.IsDeferral()
}

// settle concludes a command with its result from the state machine. It queues a deferred command for another
// attempt instead, unless another member forwarded it, its caller has given up, or the Queue was abandoned.
func (q *Queue) settle(p *Proposal, i int, r *trivetpb.Result) {
	c, d := &p.commands[i], &q.deferred
	if p.turn == 0 || !r.Problem.IsDeferral() {
		d.endTurn(p)
	}
	if !r.Problem.IsDeferral() || p.forwarded || p.gaveUp || q.ended || c.state == concluded {
		q.conclude(p, i, r)
		return
	}
	if c.session != nil && !c.maybeApplied {
		// Give up the stamp: an unfinished seq would keep the state machine from discarding the cached results
		// of all later commands.
		c.session.finish(c.seq)
		c.stamp = stamp{}
	}
	c.state = queued
	d.limit = max(d.limit-2, 0) // ended allowed 2 per command in the batch; take back this command's share
	if last := len(d.queue) - 1; last >= 0 && d.queue[last].p == p && d.queue[last].to == i {
		d.queue[last].to++
	} else {
		d.queue = append(d.queue, segment{p, i, i + 1})
	}
}
