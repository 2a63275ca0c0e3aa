package groupcommit

import (
	"time"

	"github.com/hashicorp/raft"
)

// A leader command is one that the leader issues itself, such as Expire. Each gets its own entry, and waits for
// no batch. The dispatcher submits these too, so entries reach the log in clock order. Only the term-start
// entry, which has no clock, bypasses it (Mark).
//
// Expire depends on that order. The clock counts whole milliseconds: a 1000 ms lease granted at 7.9 has the
// deadline 1007, but must last until 1007.9. An Expire removes what is due by the highest clock in the log so
// far. So it must be the first entry of its millisecond, and it carries the previous millisecond. If another
// entry came first, it waits for the next millisecond, without delaying other writes.

// waitingExpire is an Expire that is waiting for the next millisecond.
type waitingExpire struct {
	lead    *Leadership
	command []byte
	done    chan struct{}
}

// ProposeIn proposes an encoded leader command, only in the given term. It returns a channel that is closed
// when the command is applied or abandoned. It returns nil if the term has ended, the member has stopped, or
// leadership is being transferred.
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

// proposes reports whether new entries may be proposed under this leadership.
func (q *Queue) proposes(lead *Leadership) bool {
	return q.lead == lead && !q.ended && q.paused != lead.Term
}

// releaseExpire creates the entry of the waiting Expire if the clock value now is later than that of every
// existing entry. It abandons the Expire if its leadership may no longer propose. It must be called before any
// other entry with that clock value is created.
func (q *Queue) releaseExpire(now uint64) {
	switch e := q.expire; {
	case e == nil:
	case !q.proposes(e.lead):
		q.expire = nil
		close(e.done)
	case now > q.highestClockMS:
		q.expire = nil
		q.makeReady(e.command, now-1, e.done)
	}
}

// makeReady creates the entry of a leader command, for the dispatcher to submit.
func (q *Queue) makeReady(command []byte, clockMS uint64, done chan struct{}) {
	p := &Proposal{commands: []Command{{Data: command}}}
	g := &Batch{tick: done, segments: []segment{{p, 0, 1}}, count: 1, bytes: len(command)}
	q.track(g, q.lead.Term)
	q.highestClockMS = clockMS
	q.ready = append(q.ready, q.entry(g, clockMS))
	g.segments = nil // no caller waits for a result
}

// takeReady returns the entries of leader commands that must be submitted before any batch with the clock value
// now.
func (q *Queue) takeReady(now uint64) (ready []raft.Log) {
	q.releaseExpire(now)
	ready, q.ready = q.ready, nil
	return ready
}
