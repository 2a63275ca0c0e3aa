package groupcommit

import (
	"context"
	"fmt"
	"slices"

	"trivet/trivetpb"
)

// Proposal holds one caller's pending commands.
type Proposal struct {
	// forwarded marks commands that another member forwarded: they are never
	// forwarded again but answered NO_LEADER, and their origin looks anew.
	forwarded bool
	// bulk marks a proposal that waits in the bulkQueue.
	bulk bool
	// name is the token name that the commands are charged to. It is empty for forwarded commands,
	// which their origin has charged.
	name string
	done chan struct{} // closed when every command has its result
	// then, if it is set, is called with the result of each command, under Queue.mu.
	then func(*trivetpb.Result)

	// Guarded by Queue.mu.
	commands []Command
	results  []*trivetpb.Result // by command; nil while open
	open     int                // commands without a result
	gaveUp   bool               // nobody reads the results any more
	turn     uint64             // its position in the deferredQueue
}

// Command is one command of a proposal.
type Command struct {
	// Data is the encoded command without its stamp. Its memory is reused once the command completes
	// (Node.Propose).
	Data  []byte
	Kind  commandKind
	state commandState
	// maybeApplied is set once an attempt ended that may have been applied, or may yet
	// be: from then on "it was not applied" is true only if the state says so.
	maybeApplied bool
	stamp
}

// commandKind says who gave the command the identity by which a repeat is recognised.
type commandKind uint8

const (
	own        commandKind = iota // this member does, from its session
	Identified                    // the caller did, or the member that forwarded it
	anonymous                     // nobody: it goes out only once
)

type commandState uint8

const (
	queued    commandState = iota
	inBatch                // in a batch: what becomes of it is not known here
	concluded              // has its result, or was withdrawn from the queue
)

// Submit queues commands or rejects them immediately. hop is true if another member forwarded them.
func (q *Queue) Submit(commands []Command, forwarded bool) (*Proposal, *trivetpb.Problem) {
	return q.submitAs("", commands, forwarded)
}

func (q *Queue) submitAs(name string, commands []Command, forwarded bool) (*Proposal, *trivetpb.Problem) {
	p := &Proposal{
		name:      name,
		commands:  commands,
		forwarded: forwarded,
		done:      make(chan struct{}),
		results:   make([]*trivetpb.Result, len(commands)),
		open:      len(commands),
	}
	var size int64
	bytes := 0
	for i := range commands {
		size += chargedBytes(commands[i].Data)
		bytes += len(commands[i].Data)
	}
	p.bulk = len(commands) >= bulkCommands || bytes >= bulkBytes
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed != nil:
		if !forwarded {
			q.stats.Failed[failedDraining] += uint64(len(commands))
		}
		return nil, q.closed
	case forwarded && q.lead == nil && q.Leader() != q.Self:
		return nil, notLeading.Problem
	case q.bytes.Total() > 0 && !q.bytes.Allows(name, size, q.MaxBytes):
		if !forwarded {
			q.stats.Failed[failedOverloaded] += uint64(len(commands))
		}
		return nil, &trivetpb.Problem{
			Code:   trivetpb.Code_OVERLOADED,
			Detail: fmt.Sprintf("%d bytes of writes are queued; the limit is %d", q.bytes.Total(), q.MaxBytes),
		}
	}
	q.bytes.Add(name, size)
	q.pending += int64(len(commands))
	if forwarded {
		q.stats.Received += uint64(len(commands))
	}
	queue := q.queueOf(p)
	*queue = append(*queue, segment{p, 0, len(commands)})
	q.Kick()
	return p, nil
}

// Wait returns a proposal's results. If the context is done first, queued commands are withdrawn
// unapplied, and those in flight have an unknown outcome.
func (q *Queue) Wait(ctx context.Context, p *Proposal) []*trivetpb.Result {
	select {
	case <-p.done:
		return p.results
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.open == 0 {
		return p.results
	}
	p.gaveUp = true
	results := make([]*trivetpb.Result, len(p.commands))
	withdrawn := false
	for i, r := range p.results {
		c := &p.commands[i]
		if r == nil && c.state == queued {
			// Withdrawn. If an attempt was made before, conclude says that
			// the outcome is unknown.
			withdrawn = true
			problem := &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the write timed out in the queue"}
			if q.lead == nil && q.Leader() == "" {
				problem = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "the write timed out waiting for a leader"}
			}
			q.conclude(p, i, &trivetpb.Result{Problem: problem})
			r = p.results[i]
			q.count(p, r)
		}
		if r == nil {
			r = UnknownResult("the write timed out while in flight")
			q.count(p, r)
		}
		results[i] = r
	}
	if withdrawn {
		q.sweep()
	}
	return results
}

// sweep removes what callers have given up once that is most of the queue. Without a leader nothing else would.
func (q *Queue) sweep() {
	q.stale++
	if q.stale < 64 || q.stale < (len(q.queue)+len(q.bulk.queue))/2 {
		return
	}
	gaveUp := func(s segment) bool { return s.p.gaveUp }
	q.queue, q.bulk.queue, q.stale = slices.DeleteFunc(q.queue, gaveUp), slices.DeleteFunc(q.bulk.queue, gaveUp), 0
}

// UnknownResult returns the result of a command whose outcome is unknown.
func UnknownResult(detail string) *trivetpb.Result {
	return &trivetpb.Result{Problem: &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: detail}}
}

// Propose encodes commands, queues them, and waits for their results: see raftnode.Node.Propose.
func (q *Queue) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	encoded := make([]Command, len(commands))
	size := 0
	for _, c := range commands {
		bytes := c.SizeVT()
		if bytes > maxCommand {
			return nil, &trivetpb.Problem{Code: trivetpb.Code_TOO_LARGE, Limit: maxCommand,
				Detail: fmt.Sprintf("a command of %d bytes is too large", bytes)}
		}
		size += bytes
	}
	if len(commands) == 0 {
		return nil, nil
	}
	// They wait together and mostly leave together, so they lie together.
	buffer := q.encodings.Get(size)
	all := buffer.B
	for i := len(commands) - 1; i >= 0; i-- { // each is written from its end
		c := commands[i]
		bytes, err := c.MarshalToSizedBufferVT(all)
		if err != nil {
			return nil, &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: err.Error()}
		}
		encoded[i].Data = all[len(all)-bytes : len(all) : len(all)]
		all = all[:len(all)-bytes]
		if c.Session != 0 || len(c.IdempotencyKey) != 0 {
			encoded[i].Kind = Identified
		}
	}
	var name string
	if token := commands[0].Token; token != 0 {
		name = q.TokenName(token)
	}
	p, problem := q.submitAs(name, encoded, false)
	if problem != nil {
		q.encodings.Put(buffer) // nothing was taken
		return nil, problem
	}
	results := q.Wait(ctx, p)
	select {
	case <-p.done:
		// Each command is concluded, and what is has left every queue and batch for good:
		// its bytes were copied into the entry or the forward, and no attempt
		// follows (take, requeue). If the caller gives up before, what became of
		// the commands may yet need them.
		q.encodings.Put(buffer)
	default:
	}
	return results, nil
}

// maxCommand bounds one encoded command: raft-wal takes no entry over 64 MiB.
const maxCommand = 32 << 20
