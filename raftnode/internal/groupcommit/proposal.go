package groupcommit

import (
	"context"
	"fmt"
	"slices"

	"trivet/internal/trivetpb"
)

// Proposal holds one caller's pending commands.
type Proposal struct {
	// forwarded marks commands from another member. They are never forwarded again: if this member does not
	// lead, they fail with NO_LEADER, and their origin retries at the new leader.
	forwarded bool
	// bulk marks a proposal that waits in the bulkQueue.
	bulk bool
	// size is the charged size of all commands.
	size int64
	// name is the token name that the commands are charged to. It is empty for commands without a token, and
	// for forwarded commands, which their origin has charged.
	name string
	done chan struct{} // closed when every command has its result
	// then, if set, is called with each command's result, with Queue.mu held.
	then func(*trivetpb.Result)

	// Guarded by Queue.mu.
	commands []Command
	results  []*trivetpb.Result // one per command; nil while pending
	open     int                // number of commands without a result
	gaveUp   bool               // the caller has stopped waiting
	turn     uint64             // orders proposals in the deferredQueue, lowest first
}

// Command is one command of a proposal.
type Command struct {
	// Data is the encoded command without its stamp. Queue.EncodeAndCommit reuses its memory once the proposal
	// completes.
	Data  []byte
	Kind  commandKind
	state commandState
	// maybeApplied is set once an attempt has ended with an unknown outcome. After that, only the state machine
	// can report the command as not applied.
	maybeApplied bool
	stamp
}

// commandKind says who provides the identity by which a command's retries are deduplicated.
type commandKind uint8

const (
	own        commandKind = iota // this member stamps the command from its own session
	Identified                    // the caller, or the member that forwarded the command, has supplied an identity
	anonymous                     // no identity, so the command is not retried once it may have been applied
)

type commandState uint8

const (
	queued    commandState = iota
	inBatch                // sent, and its outcome is not known yet
	concluded              // has its result, or was withdrawn from the queue
)

// Submit queues commands, or rejects them immediately. forwarded is true if another member forwarded them.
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
	p.size, p.bulk = size, len(commands) >= bulkCommands || bytes >= bulkBytes
	// A follower's small writes wait for its ordinary batches, however full those are. It forwards only a few at a time.
	p.bulk = p.bulk && (!forwarded || bytes > maxBatchBytes)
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

// Wait returns a proposal's results. If the context is done first, queued commands are withdrawn. The outcome
// is then unknown for commands in flight, and for withdrawn commands whose earlier attempt may have been
// applied.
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
			// Withdraw it. conclude reports an unknown outcome if an earlier attempt may have been applied.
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

// sweep counts an abandoned proposal, and removes all of them once there are at least 64 and they make up half
// of the queue. Without a leader, the dispatcher would never reach them.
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

// EncodeAndCommit encodes and queues commands, and waits for their results. See raftnode.Node.Propose.
func (q *Queue) EncodeAndCommit(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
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
	// The commands are queued together and usually sent together, so they share one buffer.
	buffer := q.encodings.Get(size)
	all := buffer.B
	for i := len(commands) - 1; i >= 0; i-- { // MarshalToSizedBufferVT fills a buffer from its end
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
		q.encodings.Put(buffer) // nothing was queued
		return nil, problem
	}
	results := q.Wait(ctx, p)
	select {
	case <-p.done:
		// All commands are concluded, so the buffer can be reused: entries and forwards hold copies, and a
		// concluded command is never sent again (takeFrom, requeue). If the caller gave up earlier, commands in
		// flight may still need it.
		q.encodings.Put(buffer)
	default:
	}
	return results, nil
}

// maxCommand limits an encoded command, well below raft-wal's limit of 64 MiB per entry.
const maxCommand = 32 << 20
