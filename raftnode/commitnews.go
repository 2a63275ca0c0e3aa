package raftnode

import (
	"context"
	"sync/atomic"
	"time"
)

// A follower learns of a commit with raft's next message. While others write that is the next
// entry, a moment later; after the last write it takes up to twice CommitTimeout, and for as long
// watches here are behind, and so is whoever has written elsewhere and reads here. So if
// somebody waits for news, the follower asks the leader, as a read does (commits.learn).
//
// A stale read waits for nobody, so it cannot ask. A node that follows closely asks for it beforehand.
//
// While many watches pause between their answers, most questions after an entry would bring them nothing sooner. The node then asks
// for its watches as it does for stale reads: when entries have stopped coming.

const (
	// newsPause is how long raft has to bring the news by itself if somebody waits for it. While it does
	// not come, it is asked for again, less and less often: the entry may not be committed yet.
	newsPause     = time.Millisecond
	newsPauseMost = 32 * time.Millisecond
	// quietPause is how long after it has synced an entry a node that follows closely waits for another, before it asks. Under load one comes
	// sooner, unless the leader is that far away, or its disk that much slower.
	quietPause = 5 * time.Millisecond
)

// commitNews has a follower ask for commits that raft is slow to tell of.
type commitNews struct {
	wanted chan struct{} // has room for one
	// waiting counts those that wait for a revision.
	waiting atomic.Int64
	// paused is when the watches' pause ends, as a time.Duration since Node.started.
	paused atomic.Int64

	// If closely is set or anybody watches, quiet expires quietPause after the entry with the index synced was synced.
	closely atomic.Bool
	synced  atomic.Uint64
	quiet   *time.Timer
}

func newCommitNews() *commitNews {
	quiet := time.NewTimer(time.Hour)
	quiet.Stop()
	return &commitNews{wanted: make(chan struct{}, 1), quiet: quiet}
}

// FollowClosely reduces the lag of Stale reads until the member stops. By default, a follower
// without waiters or watches may apply the last write of a burst up to 100 ms late. After this
// call, it polls the leader every 5 ms until that write is committed.
func (n *Node) FollowClosely() { n.news.closely.Store(true) }

// WatchPauses notifies the member that a busy watch will buffer its events for the given duration.
// If that is at least 5 ms, a follower meanwhile polls the leader's commit index after 5 ms without
// an entry, instead of 1 ms after each, and so may lag further. Callers that wait for a revision
// are not affected.
func (n *Node) WatchPauses(left time.Duration) {
	if left >= quietPause {
		n.news.paused.Store(int64(time.Since(n.started) + left))
	}
}

// newsWanted says whether anybody waits for changes of the state here.
func (n *Node) newsWanted() bool {
	return n.news.waiting.Load() > 0 || n.store.JobWaiters() > 0 || n.store.Watchers() > 0 && time.Since(n.started) >= time.Duration(n.news.paused.Load())
}

// storedNews notes that entries were stored which are not committed yet, for all that is known.
func (n *Node) storedNews() {
	if !n.newsWanted() {
		return
	}
	select {
	case n.news.wanted <- struct{}{}:
	default:
	}
}

// syncedNews notes that the entries up to an index are synced.
func (n *Node) syncedNews(last uint64) {
	if n.news.closely.Load() || n.store.Watchers() > 0 {
		n.news.synced.Store(last)
		n.news.quiet.Reset(quietPause)
	}
}

// askForNews runs until the node stops.
func (n *Node) askForNews() {
	defer n.news.quiet.Stop()
	for {
		select {
		case <-n.news.wanted:
			n.askWhileWanted()
		case <-n.news.quiet.C:
			// If another entry has come, the timer is set when that is synced. Raft may not have counted this one yet.
			if last := n.news.synced.Load(); last >= n.raft.LastIndex() && !n.askOnce(min(last, n.lastStored())) {
				n.news.quiet.Reset(quietPause)
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// askWhileWanted asks until what is stored now is known to be committed, or nobody waits any more.
func (n *Node) askWhileWanted() {
	last := n.lastStored()
	for pause := newsPause; ; pause = min(2*pause, newsPauseMost) {
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
		last = min(last, n.lastStored()) // a new leader may have replaced the entries by fewer
		if !n.newsWanted() || n.askOnce(last) {
			return
		}
	}
}

// askOnce asks the leader, unless the entry is known to be committed or there is nobody to ask. It returns false if that is to be repeated.
func (n *Node) askOnce(entry uint64) (settled bool) {
	if leader := n.leaderID(); n.raft.CommitIndex() >= entry || leader == "" || leader == n.cfg.ID {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.Election)
	defer cancel()
	ri, err := n.askRounds.join(ctx)
	return err == nil && ri.index >= entry
}

// lastStored returns the index of the log's last entry. Raft counts an entry only after storedNews has told of it.
func (n *Node) lastStored() uint64 { return max(n.raft.LastIndex(), n.commits.lastHeld()) }
