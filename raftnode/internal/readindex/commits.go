package readindex

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commits passes to Raft a commit index that this follower learned from a read or a forwarded write. Raft would
// learn it only with the next AppendEntries, up to twice CommitTimeout later.
//
// If the leader of term T reported commit index C, the follower injects an empty AppendEntries of term T, with the
// previous entry (C, T) and the commit index C. That leader could have sent the same message: C is committed, and is
// of term T because it does not precede the term-start entry. If this log lacks that entry, Raft rejects the message.
type commits struct {
	wake chan struct{} // has room for one

	mu      sync.Mutex
	heard   commitAt // the last that was overheard, and when
	heardAt time.Time
	asked   commitAt // what raft is to be told
	done    uint64   // up to which index raft was told
	held    uint64   // the last entry that the log store has taken
}

// commitAt says that a leader of the term had committed the log up to the index.
type commitAt struct {
	leader      string
	term, index uint64
}

func (c commitAt) after(o commitAt) bool {
	return c.term > o.term || (c.term == o.term && c.index > o.index)
}

// learn has raft told what a leader said.
func (c *commits) learn(leader string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ask(commitAt{leader, term, index})
}

// overhear notes what a leader said. Raft is told once somebody waits for it (tell): mostly the leader's next message
// brings the news before.
func (c *commits) overhear(leader string, term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := (commitAt{leader, term, index}); at.after(c.heard) {
		c.heard, c.heardAt = at, time.Now()
	}
}

// overheardFor is how long raft may be told what was overheard. A message of a leader that is gone would put off the election
// of the next one.
const overheardFor = 10 * time.Millisecond

// tell has raft told what was overheard, if it knows only of commits up to an earlier index.
func (c *commits) tell(known uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known < c.heard.index && time.Since(c.heardAt) < overheardFor {
		c.ask(c.heard)
	}
}

// ask needs mu.
func (c *commits) ask(at commitAt) {
	if at.after(c.asked) {
		c.asked = at
		c.kick()
	}
}

// stored notes entries that the log store has just taken. raft itself counts them a
// moment later, but before it reads the next message.
func (c *commits) stored(last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = last
	if c.done < c.asked.index && c.asked.index <= last {
		c.kick()
	}
}

// lastHeld returns what stored was last told; 0 before that.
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

// tellCommits runs until the member stops.
func (rd *Reader) tellCommits() {
	c := rd.commits
	for {
		select {
		case <-c.wake:
		case <-rd.ctx.Done():
			return
		}
		c.mu.Lock()
		at, done, held := c.asked, c.done, c.held
		c.mu.Unlock()
		if at.index <= done || rd.member.CommitIndex() >= at.index || held < at.index {
			continue // known already, or not here yet: stored kicks again
		}
		rd.cfg.Transport.Inject(&raft.AppendEntriesRequest{
			RPCHeader:         raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(at.leader), Addr: []byte(at.leader)},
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
	rd.storedNews()
}
