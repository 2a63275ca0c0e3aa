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

// MaxInFlight is the most entries that are proposed and not yet applied, and the most forwards without an
// answer. With two, the leader's disk writes one entry while the followers write the one before. More would
// make batches smaller, and a batch costs the same however small it is: a sync on each member, a request to
// each follower, and the goroutines that wake for it. With one, a few callers wait for each other. It is
// better all the same if the processors are contended (package cpu); delay.go makes up for that wait.
//
// MaxInFlightFar is the same between data centres, where an entry travels for much longer than its sync takes.
const (
	MaxInFlight    = 2
	MaxInFlightFar = 4
)

// segment is some commands of a proposal that follow each other.
type segment struct {
	p        *Proposal
	from, to int
}

// Batch is commands that left the queue together: one log entry, or one request to the leader.
type Batch struct {
	segments []segment
	count    int // commands
	bytes    int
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

// mustWait says that the queue has to wait, because as many batches are under way as may be, or because too
// few proposals wait. A batch costs the same for one proposal as for fifty, so none goes out beside a larger one.
// Without that rule, the first caller that a large batch answers would come back, go out alone, and take the
// place of a batch with all the others. Nobody waits longer by this rule than if only one batch were under way.
//
// If the processors are contended, only a single command goes out beside others, and only beside single ones; or a large proposal.
func (q *Queue) mustWait(underWay int, largest batchSize) bool {
	if underWay == 0 {
		return false
	}
	single := largest.commands == 1 && len(q.queue) == 1 && q.queue[0].to-q.queue[0].from == 1
	return underWay >= q.InFlight || len(q.queue) < largest.proposals ||
		(!single && !q.largeWaits() && q.cpuContended())
}

// largeProposal is so many commands that they cost more than a batch of their own does.
const largeProposal = 96

// largeWaits reports whether such a proposal of this member's own callers is next. Its caller has gathered it, and may have another one under way,
// with which it takes turns (client/batcher.go). The queue must not be empty.
func (q *Queue) largeWaits() bool {
	s := q.queue[0]
	return !s.p.hop && s.to-s.from >= largeProposal
}

// cpuContended says that the processors are.
func (q *Queue) cpuContended() bool { return q.CPUContended != nil && q.CPUContended() }

// batchSize is how many proposals, or parts of them, and how many commands a batch has.
type batchSize struct{ proposals, commands int }

func (g *Batch) size() batchSize { return batchSize{len(g.segments), g.count} }

func (s batchSize) max(o batchSize) batchSize {
	return batchSize{max(s.proposals, o.proposals), max(s.commands, o.commands)}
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
