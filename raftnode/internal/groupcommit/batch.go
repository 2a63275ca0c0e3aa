package groupcommit

import (
	"context"
)

// A batch is full when it reaches either limit. A command larger than maxBatchBytes forms its own batch.
const (
	maxBatchCommands = 1024
	maxBatchBytes    = 256 << 10
)

// MaxInFlight is the maximum number of unapplied entries, or of forwarded batches without a response. It
// applies to small and to bulk proposals separately. With two, the leader writes one entry while the followers
// write the previous one. More would make batches smaller, and each batch costs a sync on every member and a
// request to every follower.
//
// MaxInFlightFar applies between data centers, where a round trip takes much longer than a sync.
const (
	MaxInFlight    = 2
	MaxInFlightFar = 4
)

// segment is the range [from, to) of a proposal's commands.
type segment struct {
	p        *Proposal
	from, to int
}

// Batch is a group of commands that forms one log entry or one request to the leader.
type Batch struct {
	segments []segment
	count    int // number of commands
	bytes    int
	bulk     bool // set if the batch was taken from the bulkQueue
	// The following fields are set if the batch is a log entry.
	seq    uint64 // identifies the batch in logentry.Meta
	term   uint64
	index  uint64 // the log index at which it may have been stored; 0 before Storing
	marker bool   // set for the term-start entry, which has no segments
	// tick is closed when the entry of a leader command is applied or abandoned. It is nil for other batches.
	tick chan struct{}
	// The following fields are set if the batch is forwarded. epoch is the Queue.epoch in which it was sent,
	// and Ctx is canceled when that epoch ends. Commands holds the encoded commands, with their stamps.
	epoch    uint64
	Ctx      context.Context
	Commands [][]byte
}

// mustWait reports whether the next batch of small proposals must wait, because the maximum number of batches
// is in flight or because it would hold fewer proposals than one of them (largestProposals). Without the second
// condition, the first caller to return from a large batch would occupy a slot alone and delay all the others.
func (q *Queue) mustWait(inFlight, largestProposals int) bool {
	return inFlight > 0 && (inFlight >= q.InFlight || len(q.queue) < largestProposals)
}

// encode copies the commands and their stamps into g.Commands. The caller must hold Queue.mu, which guards the
// stamps.
func (g *Batch) encode() {
	g.Commands = make([][]byte, 0, g.count)
	all := make([]byte, 0, g.bytes) // large enough never to be reallocated
	for _, s := range g.segments {
		for i := s.from; i < s.to; i++ {
			c := &s.p.commands[i]
			from := len(all)
			all = c.appendStamp(append(all, c.Data...))
			g.Commands = append(g.Commands, all[from:len(all):len(all)])
		}
	}
}
