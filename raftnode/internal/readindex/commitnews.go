package readindex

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
// While many watches pause between their answers, most questions after an entry would bring them nothing sooner. The member then asks
// for its watches as it does for stale reads: when entries have stopped coming.

const (
	// CommitPollPause is how long raft has to bring the news by itself if somebody waits for it. While it does
	// not come, it is asked for again, less and less often: the entry may not be committed yet.
	CommitPollPause    = time.Millisecond
	MaxCommitPollPause = 32 * time.Millisecond
	// QuietPause is how long after it has synced an entry a node that follows closely waits for another, before it asks. Under load one comes
	// sooner, unless the leader is that far away, or its disk that much slower.
	QuietPause = 5 * time.Millisecond
)

// commitPoller has a follower ask for commits that raft is slow to tell of.
type commitPoller struct {
	wanted chan struct{} // has room for one
	// waiting counts those that wait for a revision.
	waiting atomic.Int64
	// paused is when the watches' pause ends, as a time.Duration since Reader.started.
	paused atomic.Int64

	// If closely is set or anybody watches, quiet expires QuietPause after the entry with the index synced was synced.
	closely atomic.Bool
	synced  atomic.Uint64
	quiet   *time.Timer
}

// FollowClosely makes a follower poll for commits even if nothing waits for them.
func (rd *Reader) FollowClosely() { rd.commitPoll.closely.Store(true) }

// WatchPauses records that a busy watch will buffer its events for the given duration.
func (rd *Reader) WatchPauses(left time.Duration) {
	if left >= QuietPause {
		rd.commitPoll.paused.Store(int64(time.Since(rd.started) + left))
	}
}

// hasWaiters says whether anybody waits for changes of the state here.
func (rd *Reader) hasWaiters() bool {
	return rd.commitPoll.waiting.Load() > 0 || rd.cfg.Store.JobWaiters() > 0 || rd.cfg.Store.Watchers() > 0 && time.Since(rd.started) >= time.Duration(rd.commitPoll.paused.Load())
}

// wakeCommitPoll notes that entries were stored which are not committed yet, for all that is known.
func (rd *Reader) wakeCommitPoll() {
	if !rd.hasWaiters() {
		return
	}
	select {
	case rd.commitPoll.wanted <- struct{}{}:
	default:
	}
}

// Synced notes that the entries up to an index are synced.
func (rd *Reader) Synced(last uint64) {
	if rd.commitPoll.closely.Load() || rd.cfg.Store.Watchers() > 0 {
		rd.commitPoll.synced.Store(last)
		rd.commitPoll.quiet.Reset(QuietPause)
	}
}

// pollCommits runs until the member stops.
func (rd *Reader) pollCommits() {
	defer rd.commitPoll.quiet.Stop()
	for {
		select {
		case <-rd.commitPoll.wanted:
			rd.askWhileWanted()
		case <-rd.commitPoll.quiet.C:
			// If another entry has come, the timer is set when that is synced. Raft may not have counted this one yet.
			if last := rd.commitPoll.synced.Load(); last >= rd.member.LastIndex() && !rd.askOnce(min(last, rd.lastStored())) {
				rd.commitPoll.quiet.Reset(QuietPause)
			}
		case <-rd.ctx.Done():
			return
		}
	}
}

// askWhileWanted asks until what is stored now is known to be committed, or nobody waits any more.
func (rd *Reader) askWhileWanted() {
	last := rd.lastStored()
	for pause := CommitPollPause; ; pause = min(2*pause, MaxCommitPollPause) {
		select {
		case <-time.After(pause):
		case <-rd.ctx.Done():
			return
		}
		last = min(last, rd.lastStored()) // a new leader may have replaced the entries by fewer
		if !rd.hasWaiters() || rd.askOnce(last) {
			return
		}
	}
}

// askOnce asks the leader, unless the entry is known to be committed or there is nobody to ask. It returns false if that is to be repeated.
func (rd *Reader) askOnce(entry uint64) (settled bool) {
	if leader := rd.member.LeaderID(); rd.member.CommitIndex() >= entry || leader == "" || leader == rd.cfg.ID {
		return true
	}
	ctx, cancel := context.WithTimeout(rd.ctx, rd.cfg.Election)
	defer cancel()
	ri, err := rd.askRounds.join(ctx)
	return err == nil && ri.Index >= entry
}

// lastStored returns the index of the log's last entry. Raft counts an entry only after wakeCommitPoll has told of it.
func (rd *Reader) lastStored() uint64 { return max(rd.member.LastIndex(), rd.commits.lastHeld()) }
