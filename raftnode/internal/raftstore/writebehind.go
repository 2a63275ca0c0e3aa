package raftstore

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"
)

// raft goes on while the disk writes.
//
// raft's main goroutine waits for StoreLogs, and does nothing else meanwhile: a leader sends no entry and commits none,
// a follower applies nothing. So StoreLogs only queues entries, and a goroutine of the Log writes and syncs them
// (Raft dissertation §10.2.1). raft takes them for stored, and can read them. That is safe as long as nothing is
// committed on the strength of a copy that is not synced. raft counts copies in one place, the leader, and:
//
//   - A follower's copy is counted by its answer, which leaves after AwaitSynced (transport/receive.go, and
//     transport/applied.go for a snapshot that is left out). Until then it is like an answer that is slow on its way. This also
//     holds for entries that the follower had before the request came, such as those that it queued when it led.
//   - The leader's own copy is counted at once. But with two voters or more a majority has a follower in it, and raft gets
//     a follower's answer only after AwaitSynced here (transport.Transport.AppendEntries). A sole voter queues nothing
//     (Log.MayQueue). Configurations are never queued, and are written after all that is: so the voters do not change
//     while an entry waits.
//
// What else rests on a queued entry does no harm if a crash loses it:
//
//   - Followers may have an entry that its leader lost. No other one can take its index in that term, because a member
//     that starts again leads only later terms. Its proposer has noted that it may be stored (Log.Storing).
//   - A vote was refused because of it, or an election won. The winner has all entries that it claimed for as long as it
//     lives, and syncs them before its term's first entry.
//   - A follower has applied it. Then it was committed by the copies of others, and comes from them again.
//
// Whatever changes the log in another way waits for the queue first. The queue is short: a leader has few entries that are
// not applied yet, and a follower is sent more only after its answer.

// WriteQueued writes and syncs the entries queued by StoreLogs, until the context is done and the queue is empty, or
// the Log is poisoned. When it is not running, StoreLogs writes synchronously.
func (g *Log) WriteQueued(ctx context.Context) {
	defer context.AfterFunc(ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.queued.Signal()
	})()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writing = true
	defer func() { g.writing = false }()
	for g.broken == nil {
		logs := g.unsynced
		if len(logs) == 0 {
			if ctx.Err() != nil {
				return
			}
			g.queued.Wait()
			continue
		}
		g.mu.Unlock()
		err := g.write(logs)
		g.mu.Lock()
		if err == nil {
			g.unsynced = slices.Delete(g.unsynced, 0, len(logs))
			g.synced.Broadcast()
		}
	}
}

// queue leaves entries to WriteQueued. It returns false if the caller has to write them.
func (g *Log) queue(logs []*raft.Log) bool {
	if g.MayQueue == nil || !g.MayQueue() || slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand }) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.writing {
		return false
	}
	g.unsynced = append(g.unsynced, logs...)
	g.add(logs)
	g.queued.Signal()
	return true
}

// AwaitSynced waits until the stored entries up to index are durable. It fails if the Log is
// poisoned, for example by a hung disk.
func (g *Log) AwaitSynced(index uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.broken == nil && len(g.unsynced) > 0 && g.unsynced[0].Index <= index {
		g.synced.Wait()
	}
	return g.broken
}

// awaitQueue is AwaitSynced for all that is queued now.
func (g *Log) awaitQueue() error {
	g.mu.Lock()
	last := uint64(0)
	if n := len(g.unsynced); n > 0 {
		last = g.unsynced[n-1].Index
	}
	g.mu.Unlock()
	return g.AwaitSynced(last)
}

// inMemory returns an entry that need not be read from the disk, or cannot be yet; nil for any other. mu must be held.
func (g *Log) inMemory(index uint64) *raft.Log {
	if n := len(g.unsynced); n > 0 && index >= g.unsynced[0].Index && index <= g.unsynced[n-1].Index {
		return g.unsynced[index-g.unsynced[0].Index]
	}
	return g.cache.get(index)
}
