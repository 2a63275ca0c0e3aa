package groupcommit

import (
	"cmp"
	"slices"

	"trivet/trivetpb"
)

// The state machine defers the expensive commands of an entry that has done enough work
// (store/work.go). They wait on the member that their caller uses, so that they occupy no forward.
// Their batches take turns with ordinary ones, and their proposals with each other, so any other write
// waits for about one such entry, however many commands are deferred.
//
// Only the first command of an entry is sure to fit. So the proposal that has waited longest for its turn
// goes first, and a batch that made no progress is followed by a single command. If even that is deferred,
// it waits for overdue keys (store/dated.go), which can take many entries, and has had its turn.

// deferredQueue holds deferred commands. It is used under Queue.mu.
type deferredQueue struct {
	queue []segment
	// limit is the number of commands in the next batch. It follows what the last entry applied, because
	// a command that is deferred again is also logged again.
	limit int
	// inFlight is the one batch of deferred commands that has no outcome yet, or nil.
	inFlight *Batch
	hadTurn  bool   // the last batch was from this queue
	turns    uint64 // the last Proposal.turn
}

// hasSmall reports whether any commands outside the bulkQueue may be sent.
func (q *Queue) hasSmall() bool { return len(q.queue) > 0 || q.deferred.ready() }

func (d *deferredQueue) ready() bool { return len(d.queue) > 0 && d.inFlight == nil }

// take is takeFrom for the queue whose turn it is.
func (q *Queue) take(forward bool) (g *Batch, more bool) {
	d := &q.deferred
	if d.hadTurn = d.ready() && (!d.hadTurn || len(q.queue) == 0); !d.hadTurn {
		return q.takeFrom(&q.queue, maxBatchCommands, forward)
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

// goesFirst reports whether the leader puts a deferred command at the front of its own queue. It does so
// for one that was forwarded alone, which might otherwise arrive second every time. One that was first in its
// entry returns to its origin, whose other writes need the forward.
func goesFirst(p *Proposal, position int, r *trivetpb.Result) bool {
	return position > 0 && p.forwarded && len(p.commands) == 1 && r.Problem.IsDeferral()
}

// settle concludes a command with its result from the state machine, or queues it if it was deferred.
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
		// An open seq would keep the state from forgetting the results of all later commands.
		c.session.finish(c.seq)
		c.stamp = stamp{}
	}
	c.state = queued
	d.limit = max(d.limit-2, 0) // leaves twice as many as were applied
	if last := len(d.queue) - 1; last >= 0 && d.queue[last].p == p && d.queue[last].to == i {
		d.queue[last].to++
	} else {
		d.queue = append(d.queue, segment{p, i, i + 1})
	}
}
