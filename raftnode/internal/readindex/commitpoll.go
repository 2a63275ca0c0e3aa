package readindex

import (
	"context"
	"sync/atomic"
	"time"
)

// A follower learns of a commit from raft's next message. Under load that comes at once, but after the last
// write it takes up to twice CommitTimeout. Watches lag for that long, as do clients that wrote elsewhere and
// read here. So while anything waits for changes, the follower polls the leader's commit index, as a read does
// (commits.learn).
//
// A stale read never waits, so it cannot trigger a poll. FollowClosely polls ahead of such reads.
//
// While busy watches buffer their events, a poll after each entry would rarely deliver anything sooner. The
// member then polls as it does for stale reads: only once entries stop arriving.

const (
	// CommitPollPause is how long a follower with waiters lets raft deliver a commit before it polls. The entry
	// may not be committed yet, so it repeats the poll with a backoff of up to MaxCommitPollPause.
	CommitPollPause    = time.Millisecond
	MaxCommitPollPause = 32 * time.Millisecond
	// QuietPause is how long a follower without waiters waits for another entry after a sync, before it polls.
	// Under load the next entry comes sooner, unless the leader is distant or its disk much slower.
	QuietPause = 5 * time.Millisecond
)

// commitPoller holds the state of a follower's polling for commits.
type commitPoller struct {
	wanted chan struct{} // requests a poll; capacity 1
	// waiting counts the callers that wait for a revision or a forwarded write.
	waiting atomic.Int64
	// paused is the time until which busy watches buffer their events (WatchPauses), as a time.Duration since
	// Reader.started.
	paused atomic.Int64

	// closely is set by FollowClosely. If it is set or there are watches, the timer quiet fires QuietPause
	// after the last log sync, whose last index is in synced.
	closely atomic.Bool
	synced  atomic.Uint64
	quiet   *time.Timer
}

// FollowClosely makes a follower poll for commits even if nothing waits for them.
func (rd *Reader) FollowClosely() { rd.commitPoll.closely.Store(true) }

// WatchPauses records that a busy watch will buffer its events for the given duration. It ignores durations
// below QuietPause.
func (rd *Reader) WatchPauses(left time.Duration) {
	if left >= QuietPause {
		rd.commitPoll.paused.Store(int64(time.Since(rd.started) + left))
	}
}

// hasWaiters reports whether a reader, a job consumer or an unpaused watch is waiting for changes.
func (rd *Reader) hasWaiters() bool {
	return rd.commitPoll.waiting.Load() > 0 || rd.cfg.Store.JobWaiters() > 0 || rd.cfg.Store.Watchers() > 0 && time.Since(rd.started) >= time.Duration(rd.commitPoll.paused.Load())
}

// wakeCommitPoll starts polling if anything is waiting. It is called when the log may hold entries that are not
// known to be committed.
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

// pollCommits polls the leader's commit index when a waiter asks for it, or when entries stop arriving. It runs
// until the member stops.
func (rd *Reader) pollCommits() {
	defer rd.commitPoll.quiet.Stop()
	for {
		select {
		case <-rd.commitPoll.wanted:
			rd.askWhileWanted()
		case <-rd.commitPoll.quiet.C:
			// Skip the poll if a later entry has arrived, because its sync will reset the timer. raft's last
			// index may still be below the synced index.
			if last := rd.commitPoll.synced.Load(); last >= rd.member.LastIndex() && !rd.askOnce(min(last, rd.lastStored())) {
				rd.commitPoll.quiet.Reset(QuietPause)
			}
		case <-rd.ctx.Done():
			return
		}
	}
}

// askWhileWanted polls until the entries stored so far are known to be committed, or nothing is waiting.
func (rd *Reader) askWhileWanted() {
	last := rd.lastStored()
	for pause := CommitPollPause; ; pause = min(2*pause, MaxCommitPollPause) {
		select {
		case <-time.After(pause):
		case <-rd.ctx.Done():
			return
		}
		last = min(last, rd.lastStored()) // a new leader may have truncated the log
		if !rd.hasWaiters() || rd.askOnce(last) {
			return
		}
	}
}

// askOnce polls the leader, unless the entry is known to be committed or no other leader is known. It returns
// false if another poll is needed.
func (rd *Reader) askOnce(entry uint64) (settled bool) {
	if leader := rd.member.LeaderID(); rd.member.CommitIndex() >= entry || leader == "" || leader == rd.cfg.ID {
		return true
	}
	ctx, cancel := context.WithTimeout(rd.ctx, rd.cfg.Election)
	defer cancel()
	ri, err := rd.askRounds.join(ctx)
	return err == nil && ri.Index >= entry
}

// lastStored returns the log's last index. raft updates its own only after Stored has been called.
func (rd *Reader) lastStored() uint64 { return max(rd.member.LastIndex(), rd.commits.lastHeld()) }
