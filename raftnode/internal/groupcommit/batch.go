package groupcommit

import (
	"context"
)

// A batch is full at the first of these bounds. A command that is larger than maxBatchBytes is a batch
// of its own.
const (
	maxBatchCommands = 1024
	maxBatchBytes    = 256 << 10
)

// MaxInFlight is the maximum number of unapplied entries, and of unanswered forwards, for small and
// for large proposals each. With two, the
// leader writes one entry while the followers write the previous one. More would make batches
// smaller, and each batch costs a sync on every member and a request to every follower.
//
// MaxInFlightFar applies between data centers, where a round trip takes much longer than a sync.
const (
	MaxInFlight    = 2
	MaxInFlightFar = 4
)

// segment is some commands of a proposal that follow each other.
type segment struct {
	p        *Proposal
	from, to int
}

// Batch is a group of commands that forms one log entry or one request to the leader.
type Batch struct {
	segments []segment
	count    int // commands
	bytes    int
	bulk     bool // it is from the bulkQueue
	// Of an entry of ours:
	seq    uint64 // names it in its logentry.Meta
	term   uint64
	index  uint64 // where it may be stored; 0 until then
	marker bool   // the term's marker, which has no segments
	// tick is closed when the entry of a command of the leader's own, which has no segments either,
	// is applied or given up; nil for others.
	tick chan struct{}
	// Of a forward: whose slots it holds, what ends when they are given to
	// another leader's, and the commands with their stamps.
	epoch    uint64
	Ctx      context.Context
	Commands [][]byte
}

// mustWait reports whether the next batch must wait, because the maximum number of batches is in
// flight or because it would be smaller than one of them. Without the second condition, the first
// caller to return from a large batch would occupy a slot alone and delay all the others.
func (q *Queue) mustWait(inFlight, largestProposals int) bool {
	return inFlight > 0 && (inFlight >= q.InFlight || len(q.queue) < largestProposals)
}

// encode copies the commands, with their stamps, into what a forward sends. It needs Queue.mu, which guards the
// stamps.
func (g *Batch) encode() {
	g.Commands = make([][]byte, 0, g.count)
	all := make([]byte, 0, g.bytes) // never grows, so that what is cut from it stays
	for _, s := range g.segments {
		for i := s.from; i < s.to; i++ {
			c := &s.p.commands[i]
			from := len(all)
			all = c.appendStamp(append(all, c.Data...))
			g.Commands = append(g.Commands, all[from:len(all):len(all)])
		}
	}
}
