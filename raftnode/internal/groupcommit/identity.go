package groupcommit

import (
	"encoding/binary"
	"slices"

	"trivet/internal/trivetpb"
)

// Exactly-once writes
//
// A command with an unknown outcome is retried at the current leader until it has a result or its caller gives
// up. It is still applied only once, because it has an identity: the state machine caches the result for each
// identity, and returns it to duplicates (store/internal/sessions/resultcache.go).
//
// If the caller supplies no identity, the member does. It opens a replicated session at its first write, and
// again after that expires, and stamps each command with the session ID and the next seq. (See Raft
// dissertation §6.3, and RIFL's completion records: Lee et al., SOSP 2015.) A stamp also carries an ack, up to
// which the state machine may discard the session's cached results.
//
// Three rules make this safe:
//
//   - A seq is acked only once it has its result or will never be sent again. A copy that is still in some log
//     or in the network is rejected after the ack. Before the ack, it is either the first to be applied or a
//     duplicate.
//   - A command gets a new stamp only if it was certainly not applied under the old one: its session had
//     expired before the first attempt, or it was deferred.
//   - Once an attempt may have been applied (Command.maybeApplied), only the state machine can report the
//     command as not applied. A later rejection elsewhere, or a timeout in the queue, leaves the outcome
//     unknown.

// session is this member's own session. It is guarded by Queue.mu.
type session struct {
	id    uint64
	last  uint64 // the last seq assigned
	acked uint64 // all seqs up to here are finished
	// done[i] reports whether seq acked+1+i is finished.
	done []bool
}

// SessionTTLMS is how long a member's session outlives its last write, on the replicated clock. While it
// exists, the leader writes a tick at least every ten seconds (raftnode/clock.go). After it expires, the next
// write needs an extra entry to open a new one.
const SessionTTLMS = 10 * 60 * 1000

// maxCallerSeq is the highest seq that the API accepts. A member's session starts above it, with all lower seqs
// acked. A client that names such a session is therefore rejected, and cannot read other callers' cached
// results.
const maxCallerSeq = 1<<53 - 1

func newSession(id uint64) *session { return &session{id: id, last: maxCallerSeq, acked: maxCallerSeq} }

func (s *session) next() uint64 {
	s.last++
	s.done = append(s.done, false)
	return s.last
}

func (s *session) finish(seq uint64) {
	if seq <= s.acked {
		return
	}
	s.done[seq-s.acked-1] = true
	n := 0
	for n < len(s.done) && s.done[n] {
		n++
	}
	s.acked += uint64(n)
	s.done = s.done[n:]
}

// stamp is a command's identity in this member's session. The zero value means none.
type stamp struct {
	session *session
	seq     uint64
	// ack is a copy of session.acked from when the command left the queue, so that encoding does not need
	// Queue.mu.
	ack uint64
}

// maxStampBytes is the maximum size of an encoded stamp.
const maxStampBytes = 3 * (1 + binary.MaxVarintLen64)

// Protobuf tags of the stamp's varint fields in trivetpb.Command.
const (
	tagSession = 3 << 3
	tagSeq     = 4 << 3
	tagAck     = 5 << 3
)

// appendStamp appends the stamp to an encoded command. The result is a valid message, because protobuf allows
// fields in any order.
func (s *stamp) appendStamp(b []byte) []byte {
	if s.session == nil {
		return b
	}
	b = binary.AppendUvarint(append(b, tagSession), s.session.id)
	b = binary.AppendUvarint(append(b, tagSeq), s.seq)
	if s.ack != 0 {
		b = binary.AppendUvarint(append(b, tagAck), s.ack)
	}
	return b
}

func (s *stamp) stampBytes() int {
	var b [maxStampBytes]byte
	return len(s.appendStamp(b[:0]))
}

// identify stamps a local caller's command unless it has a stamp, and updates its ack. It returns false if a
// session must be opened first.
func (q *Queue) identify(c *Command) bool {
	if c.session == nil {
		if q.session == nil {
			return false
		}
		c.stamp = stamp{session: q.session, seq: q.session.next()}
	}
	c.ack = c.session.acked
	return true
}

// openSession returns a batch that opens a session. Commands that need one stay queued meanwhile.
func (q *Queue) openSession() *Batch {
	data, err := (&trivetpb.Command{Command: &trivetpb.Command_SessionOpen{
		SessionOpen: &trivetpb.SessionOpen{TtlMs: SessionTTLMS, Node: true},
	}}).MarshalVT()
	if err != nil {
		panic(err) // encoding two scalars cannot fail
	}
	q.opening = true
	q.bytes.Add("", chargedBytes(data))
	p := &Proposal{
		// Opening a session needs no identity: a duplicate only opens an unused session, which expires.
		commands: []Command{{Data: data, Kind: anonymous, state: inBatch}},
		done:     make(chan struct{}),
		results:  make([]*trivetpb.Result, 1),
		open:     1,
		then:     q.opened,
	}
	return &Batch{segments: []segment{{p, 0, 1}}, count: 1, bytes: len(data) + maxStampBytes}
}

// opened handles the result of opening a session.
func (q *Queue) opened(r *trivetpb.Result) {
	q.opening = false
	problem := r.Problem
	switch {
	case q.ended:
	case problem == nil:
		q.session = newSession(r.GetSession().GetSession())
	case problem.Unknown, problem.Code == trivetpb.Code_NO_LEADER, problem.Code == trivetpb.Code_DRAINING:
		// The next dispatch retries.
	default:
		// The request was refused, for example because the session table is full. Fail the commands that need a
		// session.
		for _, s := range slices.Concat(q.queue, q.bulk.queue, q.deferred.queue) {
			for i := s.from; i < s.to; i++ {
				if c := &s.p.commands[i]; c.Kind == own && c.session == nil && c.state == queued {
					q.conclude(s.p, i, r)
				}
			}
		}
	}
	q.Kick()
}

// sessionEnded reports whether a result means that the member's own session, which stamped the command, has
// expired. A command that renews or closes a client's session can also get SESSION_EXPIRED, as an ordinary
// result. The state machine distinguishes the two by Unknown: without the stamping session, it cannot tell
// whether the command was applied before.
func (c *Command) sessionEnded(r *trivetpb.Result) bool {
	p := r.GetProblem()
	return c.Kind == own && p.GetCode() == trivetpb.Code_SESSION_EXPIRED && p.Unknown
}

// retryAfterExpiry handles the expiry of the member's own session, and reports whether to retry the command
// with a new stamp. That is safe only if no earlier attempt may have been applied.
func (q *Queue) retryAfterExpiry(c *Command, r *trivetpb.Result) (again bool) {
	if !c.sessionEnded(r) {
		return false
	}
	if q.session == c.session {
		q.session = nil
	}
	if c.maybeApplied {
		return false
	}
	c.stamp = stamp{}
	return true
}

// callerResult converts the result of a command's last attempt into the result for its caller.
func (c *Command) callerResult(r *trivetpb.Result) *trivetpb.Result {
	switch p := r.Problem; {
	case c.sessionEnded(r):
		// The caller does not know the member's session, so report an unknown outcome instead of
		// SESSION_EXPIRED.
		return UnknownResult("the member's session expired while the write was in flight")
	case c.Kind == own && r.Replayed:
		// The member retried, not the caller, so clear Replayed.
		return &trivetpb.Result{Revision: r.Revision, Problem: r.Problem, Result: r.Result}
	case c.maybeApplied && p != nil && !p.Unknown && isTransient(p.Code):
		return UnknownResult("the leader was lost while the write was in flight, and then: " + p.Error())
	}
	return r
}

// isTransient reports whether a code describes only one attempt, because the state machine did not produce it
// or does not cache it.
func isTransient(c trivetpb.Code) bool {
	switch c {
	case trivetpb.Code_OVERLOADED, trivetpb.Code_QUOTA_EXCEEDED,
		trivetpb.Code_NO_LEADER, trivetpb.Code_DRAINING, trivetpb.Code_TIMEOUT:
		return true
	}
	return false
}

// SessionID returns the ID of this member's session, or 0.
func (q *Queue) SessionID() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.session == nil {
		return 0
	}
	return q.session.id
}
