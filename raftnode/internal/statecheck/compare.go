package statecheck

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

const (
	// Interval is the time between two comparisons.
	Interval = time.Second
	// judgeAttempts is how many times the voters are asked, Interval apart, before deciding without the silent
	// ones.
	judgeAttempts = 5
)

// compareStates compares this member's state hash with the leader's every Interval. It runs until the member
// stops.
func (ck *Checker) compareStates() {
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			ck.compareWithLeader()
		case <-ck.ctx.Done():
			return
		}
	}
}

func (ck *Checker) compareWithLeader() {
	mine := ck.ring.newest()
	leader := ck.member.LeaderID()
	if leader == ck.cfg.ID || mine.index == 0 {
		return
	}
	if leader == "" { // record a failed probe; otherwise a stray heartbeat would make a partitioned member ready
		ck.member.ProbedLeader(ck.member.CurrentTerm(), errors.New("contact with it was lost"))
		return
	}
	ctx, cancel := context.WithTimeout(ck.ctx, 2*Interval)
	defer cancel()
	asked, term := time.Now(), ck.member.CurrentTerm()
	reply, err := ck.cfg.Peers.Call(ctx, leader, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Hash{
		Hash: &trivetpb.HashRequest{Index: mine.index, Hash: mine.hash, AppliedIndex: ck.member.AppliedIndex()},
	}})
	ck.member.ProbedLeader(term, err)
	if err == nil {
		ck.roundTrip.Store(int64(time.Since(asked)))
		ck.member.Spoke(leader)
	}
	if err != nil || !reply.GetHash().GetKnown() {
		return // retry at the next interval
	}
	ck.compared(leader, mine, reply.GetHash().Hash)
}

// compared compares this member's hash with another member's at the same index. After a mismatch it starts
// judge, unless judge is already running.
func (ck *Checker) compared(with string, mine hashAt, theirs uint64) {
	ck.comparisons.Add(1)
	if theirs == mine.hash {
		return
	}
	ck.mismatches.Add(1)
	if !ck.judging.CompareAndSwap(false, true) {
		return
	}
	ck.cfg.Log.Error("state hash mismatch with another member; comparing with all voters",
		"member", with, "index", mine.index, "hash", hexHash(mine.hash), "theirs", hexHash(theirs))
	if !ck.member.Spawn(func() {
		defer ck.judging.Store(false)
		ck.judge(mine)
	}) {
		ck.judging.Store(false)
	}
}

// judge determines whether this member's state is the wrong one, and stops the member if so.
func (ck *Checker) judge(mine hashAt) {
	// Keep the responses across attempts, by member ID, because under load a member forgets its hash at the
	// index within seconds.
	hashes := map[string]uint64{}
	for attempt := 1; ck.ctx.Err() == nil; attempt++ {
		ck.askForHashes(mine, hashes)
		count := ck.countHashes(hashes)
		switch verdict, why := count.verdict(mine.hash, attempt >= judgeAttempts); verdict {
		case isRight:
			ck.cfg.Log.Warn("this member's state matches the cluster's; continuing", "index", mine.index, "why", why)
			return
		case isWrong:
			ck.member.Diverge(fmt.Errorf("this member's state has diverged: at log entry %d its hash is %s, and %s", mine.index, hexHash(mine.hash), why))
			return
		}
		select {
		case <-time.After(Interval):
		case <-ck.ctx.Done():
		}
	}
}

// askForHashes requests the hash from each voter, and the leader, that has not reported it yet.
func (ck *Checker) askForHashes(mine hashAt, hashes map[string]uint64) {
	ctx, cancel := context.WithTimeout(ck.ctx, 2*Interval)
	defer cancel()
	hashes[ck.cfg.ID] = mine.hash
	leader := ck.member.LeaderID()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range ck.member.Configuration().Servers {
		id := string(s.ID)
		mu.Lock()
		_, ok := hashes[id]
		mu.Unlock()
		if ok || (s.Suffrage != raft.Voter && id != leader) {
			continue
		}
		wg.Go(func() {
			reply, err := ck.cfg.Peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Hash{
				Hash: &trivetpb.HashRequest{Index: mine.index},
			}})
			if err == nil && reply.GetHash().GetKnown() {
				mu.Lock()
				defer mu.Unlock()
				hashes[id] = reply.GetHash().Hash
			}
		})
	}
	wg.Wait()
}

// countHashes tallies the hashes of the voters and the leader.
func (ck *Checker) countHashes(hashes map[string]uint64) *hashCount {
	leader := ck.member.LeaderID()
	c := &hashCount{members: map[uint64]int{}, leads: leader == ck.cfg.ID}
	c.leader, c.known = hashes[leader]
	for _, id := range raftconf.Voters(ck.member.Configuration()) {
		c.voters++
		if hash, ok := hashes[id]; ok {
			c.members[hash]++
			c.responses++
		}
	}
	return c
}

func hexHash(h uint64) string { return fmt.Sprintf("%016x", h) }

// Hash returns this member's hash at the requested index. If the request includes the caller's progress and
// hash, it records and compares them.
func (ck *Checker) Hash(ctx context.Context, from string, r *trivetpb.HashRequest) *trivetpb.HashReply {
	told := r.AppliedIndex != 0
	if told {
		ck.member.Spoke(from)
		commit := ck.member.CommitIndex()
		ck.mu.Lock()
		ck.reports[from] = Report{time.Now(), r.AppliedIndex, commit - min(commit, r.AppliedIndex)}
		ck.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	if ck.member.AwaitApplied(ctx, r.Index) != nil {
		return &trivetpb.HashReply{}
	}
	hash, ok := ck.ring.at(r.Index)
	if ok && told {
		ck.compared(from, hashAt{r.Index, hash}, r.Hash)
	}
	return &trivetpb.HashReply{Known: ok, Hash: hash}
}
