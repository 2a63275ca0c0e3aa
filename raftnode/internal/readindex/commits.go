package readindex

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// commits gives Raft a commit index that this follower learned from the response to a read or a
// forwarded write. Raft would otherwise learn it from the next AppendEntries, up to twice
// CommitTimeout later.
//
// When the leader of term T reports commit index C, the follower injects an empty AppendEntries
// request with term T, previous entry (C, T) and commit index C. This is safe because that leader
// could have sent the same request:
//
//   - Entry C is committed.
//   - Entry C has term T, because a leader reports no commit index before its term-start entry.
//
// Raft checks the request like any other, and rejects it if this log does not have entry (C, T).
type commits struct {
	wake chan struct{} // wakes injectCommits; capacity 1
	// overdue is the last index for which AwaitOverheard timed out.
	overdue atomic.Uint64

	mu        sync.Mutex
	heard     commitAt // the latest report passed to overhear
	heardAt   time.Time
	scheduled commitAt // the report to inject next
	done      uint64   // the highest commit index injected so far
	held      uint64   // the last index that the log store has accepted
}

// commitAt is a leader's report that it had committed the log up to index in term.
type commitAt struct {
	leader      string
	term, index uint64
}

func (c commitAt) after(o commitAt) bool {
	return c.term > o.term || (c.term == o.term && c.index > o.index)
}

// learn schedules a leader's report for injection.
func (c *commits) learn(leader string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scheduleLocked(commitAt{leader, term, index})
}

// overhear records a leader's report without injecting it, because the leader's next AppendEntries
// usually arrives before anyone needs it. A caller that does need it calls scheduleOverheard.
func (c *commits) overhear(leader string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := (commitAt{leader, term, index}); at.after(c.heard) {
		c.heard, c.heardAt = at, time.Now()
	}
}

// overheardFor is the maximum age of a recorded report that may be injected. Raft counts the request
// as contact with the leader, so an old report from a dead leader would delay the next election.
const overheardFor = 10 * time.Millisecond

// scheduleOverheard schedules the recorded report for injection, if it is recent and its index exceeds known.
func (c *commits) scheduleOverheard(known uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known < c.heard.index && time.Since(c.heardAt) < overheardFor {
		c.scheduleLocked(c.heard)
	}
}

// scheduleLocked schedules at for injection, unless a later report is scheduled. The caller must hold mu.
func (c *commits) scheduleLocked(at commitAt) {
	if at.after(c.scheduled) {
		c.scheduled = at
		c.kick()
	}
}

// stored records the last index that the log store has accepted. Raft updates its own last index
// slightly later, but before it reads the next request.
func (c *commits) stored(last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = last
	if c.done < c.scheduled.index && c.scheduled.index <= last {
		c.kick()
	}
}

// lastHeld returns the index last passed to stored, or 0.
func (c *commits) lastHeld() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held
}

func (c *commits) kick() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// injectCommits injects the scheduled reports until the member stops.
func (rd *Reader) injectCommits() {
	c := rd.commits
	for {
		select {
		case <-c.wake:
		case <-rd.ctx.Done():
			return
		}
		c.mu.Lock()
		at, done, held := c.scheduled, c.done, c.held
		c.mu.Unlock()
		if at.index <= done || rd.member.CommitIndex() >= at.index || held < at.index {
			continue // Raft knows it already, or the entry has not arrived and stored will wake this loop
		}
		rd.cfg.Transport.Inject(&raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(at.leader), Addr: []byte(at.leader),
			Term:              at.term,
			PrevLogEntry:      at.index,
			PrevLogTerm:       at.term,
			LeaderCommitIndex: at.index,
		}, nil)
		c.mu.Lock()
		c.done = max(c.done, at.index)
		c.mu.Unlock()
	}
}

// Overhear records the commit index in the leader's response to a forwarded write.
func (rd *Reader) Overhear(leader string, term, index uint64) {
	rd.commits.overhear(leader, term, index)
}

// Stored must be called with the log's last index at the start, and whenever the log store accepts entries.
func (rd *Reader) Stored(last uint64) {
	rd.commits.stored(last)
	rd.wakeCommitPoll()
}
