package groupcommit

import (
	"time"

	"github.com/hashicorp/raft"
)

// The leader's own commands get an entry each, and wait for no batch. The dispatcher gives raft these too, so
// entries reach the log in the order of their clocks. Only the term's marker, which has no clock, goes another way (Mark).
//
// An Expire needs that order. The clock counts whole milliseconds: a lease of 1000 ms that is granted at 7.9 has the
// deadline 1007, but its ttl is not over until 1007.9. An Expire ends what is due by the greatest clock
// in the log up to it. So it must be the first entry of its millisecond, and it carries the millisecond before.
// If another entry was first, it waits for the next millisecond. No other write waits meanwhile.

// waitingExpire is an Expire that has no entry yet.
type waitingExpire struct {
	lead    *Leadership
	command []byte
	done    chan struct{}
}

// ProposeIn proposes an encoded leader command, only in the given term. It returns a channel that
// is closed when the command is applied or abandoned, or nil if the term has ended or leadership is
// being transferred.
func (q *Queue) ProposeIn(lead *Leadership, command []byte) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.proposes(lead) {
		return nil
	}
	now := lead.Now()
	q.releaseExpire(now)
	done := make(chan struct{})
	q.makeReady(command, now, done)
	q.Kick()
	return done
}

// ProposeExpire is like ProposeIn for an Expire, which covers only fully elapsed milliseconds. At
// most one may be in flight.
func (q *Queue) ProposeExpire(lead *Leadership, command []byte) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.proposes(lead) {
		return nil
	}
	done := make(chan struct{})
	q.expire = &waitingExpire{lead, command, done}
	q.releaseExpire(lead.Now())
	if q.expire != nil {
		time.AfterFunc(time.Millisecond, q.Kick)
	} else {
		q.Kick()
	}
	return done
}

// proposes says whether entries of this term are made.
func (q *Queue) proposes(lead *Leadership) bool {
	return q.lead == lead && !q.ended && q.paused != lead.Term
}

// releaseExpire makes the entry of an Expire that waits, unless one with the clock now was made already.
// It must be called before each entry with that clock is made.
func (q *Queue) releaseExpire(now uint64) {
	switch e := q.expire; {
	case e == nil:
	case !q.proposes(e.lead):
		q.expire = nil
		close(e.done)
	case now > q.stamped:
		q.expire = nil
		q.makeReady(e.command, now-1, e.done)
	}
}

// makeReady makes the entry of one command, for the dispatcher to give to raft.
func (q *Queue) makeReady(command []byte, clockMS uint64, done chan struct{}) {
	p := &Proposal{commands: []Command{{Data: command}}}
	g := &Batch{tick: done, segments: []segment{{p, 0, 1}}, count: 1, bytes: len(command)}
	q.track(g, q.lead.Term)
	q.stamped = clockMS
	q.ready = append(q.ready, q.entry(g, clockMS))
	g.segments = nil // nobody waits for its result
}

// takeReady returns the entries of the leader's own commands that raft must get before any with the clock now.
func (q *Queue) takeReady(now uint64) (ready []raft.Log) {
	q.releaseExpire(now)
	ready, q.ready = q.ready, nil
	return ready
}
