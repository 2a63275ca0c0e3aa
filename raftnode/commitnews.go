package raftnode

import (
	"context"
	"sync/atomic"
	"time"

	"trivet/internal/mutant"
)

// A follower learns of a commit with raft's next message. While others write that is the next
// entry, a moment later; after the last write it takes up to twice CommitTimeout, and for as long
// watches here are behind, and so is whoever has written elsewhere and reads here. So if
// somebody waits for news, the follower asks the leader, as a read does (commits.learn).
//
// A stale read waits for nobody, so it cannot ask. A node that follows closely asks for it beforehand.

const (
	// newsPause is how long raft has to bring the news by itself if somebody waits for it. While it does
	// not come, it is asked for again, less and less often: the entry may not be committed yet.
	newsPause     = time.Millisecond
	newsPauseMost = 32 * time.Millisecond
	// quietPause is how long a node that follows closely waits for another entry before it asks. Under load one comes sooner.
	quietPause = 5 * time.Millisecond
)

// commitNews has a follower ask for commits that raft is slow to tell of.
type commitNews struct {
	wanted chan struct{} // has room for one
	// If closely is set, quiet expires quietPause after the last entry for which nobody waited.
	closely atomic.Bool
	quiet   *time.Timer
	// waiting counts those that wait for a revision.
	waiting atomic.Int64
}

func newCommitNews() *commitNews {
	quiet := time.NewTimer(time.Hour)
	quiet.Stop()
	return &commitNews{wanted: make(chan struct{}, 1), quiet: quiet}
}

// FollowClosely keeps Stale reads fresher, until the node stops. Without it, a follower on which nobody waits or watches applies the last
// write before a pause up to 100 ms late; with it, after 5 ms and a round trip to the leader. That round trip is the price of each such pause.
func (n *Node) FollowClosely() { n.news.closely.Store(true) }

// newsWanted says whether anybody waits for changes of the state here.
func (n *Node) newsWanted() bool {
	return n.news.waiting.Load() > 0 || n.store.Watchers() > 0
}

// storedNews notes that entries were stored which are not committed yet, for all that is known.
func (n *Node) storedNews() {
	if !n.newsWanted() {
		if n.news.closely.Load() && !mutant.On("no-quiet-news") {
			n.news.quiet.Reset(quietPause)
		}
		return
	}
	select {
	case n.news.wanted <- struct{}{}:
	default:
	}
}

// askForNews runs until the node stops.
func (n *Node) askForNews() {
	defer n.news.quiet.Stop()
	for {
		select {
		case <-n.news.wanted:
			n.askUntilCommitted(newsPause)
		case <-n.news.quiet.C:
			n.askUntilCommitted(0)
		case <-n.ctx.Done():
			return
		}
	}
}

// askUntilCommitted asks the leader, first after the pause, until what is stored now is known to be committed.
func (n *Node) askUntilCommitted(pause time.Duration) {
	last := n.lastStored()
	for ; ; pause = min(max(2*pause, newsPause), newsPauseMost) {
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
		last = min(last, n.lastStored()) // a new leader may have replaced the entries by fewer
		leader := n.leaderID()
		if n.raft.CommitIndex() >= last || leader == "" || leader == n.cfg.ID || mutant.On("no-news") {
			return
		}
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.Election)
		ri, err := n.askRounds.join(ctx)
		cancel()
		if err == nil && ri.index >= last {
			return
		}
	}
}

// lastStored returns the index of the log's last entry. Raft counts an entry only after storedNews has told of it.
func (n *Node) lastStored() uint64 { return max(n.raft.LastIndex(), n.commits.lastHeld()) }
