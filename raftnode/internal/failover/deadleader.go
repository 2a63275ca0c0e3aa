package failover

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
)

// Fast failover
//
// Raft would wait for its timeouts after the leader's process has died (liveness.go). Instead, the followers
// agree that it is dead, and one of them campaigns at once:
//
//   - A voter that sees the leader dead asks the other voters whether they do too in that term, and where their
//     logs end. One that has not noticed yet waits briefly before it disagrees, because the closed connections
//     are noticed in any order.
//   - If a quorum agrees, the voter with the best log (last term, last index, then ID: tiesAfter) injects a
//     TimeoutNow into its own raft. This avoids split votes, and candidates that cannot win.
//   - The others keep asking. If the first in rank has not won after some rounds, the second campaigns, and so
//     on.
//
// Logs may still grow meanwhile, from messages that were in flight. Two voters may then each defer to the
// other, which delays the election by one round. Or both may rank themselves first, because one log grew after
// it was reported. So a voter that has responded to one with a better log does not campaign for a moment,
// whatever it learns next.
//
// Only raft's timeout detects a silent leader, such as a paused or partitioned one. But the first voter to time
// out is denied its pre-votes until the others' random timeouts have passed too. It must then wait for another
// timeout, or compete with them. So after the first timeout, the same protocol runs if a quorum has not heard
// from the leader for the minimum timeout. Such a leader has lost its lease, or is about to.
//
// A leader that no request reaches (leaderlink.go) counts as dead.
//
// Safety. Raft tolerates a TimeoutNow at any time: it only creates a candidate, which needs a quorum of votes
// in a new term. So no mistake here can lose an entry, elect two leaders in a term, or serve a stale read.
// After a TimeoutNow, raft skips the pre-vote, and voters grant their vote even if they know a leader. That is
// intended. Both checks only protect a live leader from disruption (Raft dissertation §4.2.3), and a quorum has
// found this one dead.
//
// False positives. A live leader is deposed if a quorum has lost its connections to it and is refused new ones.
// That costs an election, and a few milliseconds without writes. A mistaken minority has no effect. A leader
// that has restarted no longer leads in any case. Refusals expire quickly, so that a member that returns and is
// elected is not judged by them.
//
// Liveness. Raft's own timeouts keep running, and cover the cases in which no quorum agrees or the candidate
// fails. Replicas are not asked, do not count and never campaign, although raft would let one campaign after a
// TimeoutNow.

// The heartbeat timeout is divided by these to get the protocol's timeouts.
const (
	// deadWaitDivisor determines how long a polled voter waits to see the leader dead before it disagrees. The
	// polling voter waits twice as long for responses.
	deadWaitDivisor = 5
	// deadPauseDivisor determines the pause between two rounds of polling, before any backoff, and how long a
	// voter leaves the campaign to a better-ranked one.
	deadPauseDivisor = 10
)

// deadRounds is how many rounds of polling each candidate gets before the next in rank campaigns: enough for an
// election on a slow disk.
const deadRounds = 4

// replaceDeadLeader polls the other voters in rounds for as long as this voter considers the leader dead. It
// runs until the member stops.
func (f *Monitor) replaceDeadLeader() {
	pause := f.cfg.Heartbeat / deadPauseDivisor
	var leader string
	var term uint64
	var round int
	var next time.Time
	for {
		verdicts, changes := f.liveness.changes(), f.member.Changes()
		f.noteTimeout()
		var again <-chan time.Time
		switch l, t := f.DeadLeader(); {
		case l == "":
		case l != leader || t != term:
			leader, term, round, next = l, t, 0, time.Time{}
			fallthrough
		case !time.Now().Before(next):
			f.campaignIfLeaderDead(leader, term, round)
			// Back off if no quorum agrees for a long time.
			next = time.Now().Add(pause << min(max(round-2*deadRounds, 0), 5))
			round++
			continue
		default:
			again = time.After(time.Until(next))
		}
		select {
		case <-verdicts:
		case <-changes:
		case <-again:
		case <-f.ctx.Done():
			return
		}
	}
}

// silence tracks election timeouts against the current leader.
type silence struct {
	mu sync.Mutex
	// leader is the last known leader, and term its term.
	leader string
	term   uint64
	// timedOutIn is the last term in which some voter's election timeout expired, or 0.
	timedOutIn uint64
}

// noteTimeout records the current leader, or that this voter's timeout has expired. After a timeout, raft has
// forgotten the leader, and requests pre-votes without leaving the term.
func (f *Monitor) noteTimeout() {
	term, leader := f.member.CurrentTerm(), f.member.LeaderID()
	if f.member.CurrentTerm() != term {
		return // the term has just changed, so this will be called again
	}
	s := &f.silence
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != "" {
		s.leader, s.term = leader, term
		f.member.ResetElectionTimeout()
	} else if s.term == term && f.member.State() == raft.Candidate {
		s.timedOutIn = term
	}
}

// silent reports whether the leader has been silent for a heartbeat timeout, or longer during an overload, and
// how much of that time is left.
func (f *Monitor) silent(leader string) (bool, time.Duration) {
	left := max(f.cfg.Heartbeat, f.cfg.Health.Patience(leader)) - time.Since(f.member.LastContact())
	return left <= 0, left
}

// DeadLeader returns the leader of this voter's term if it is dead, or if it is silent and some voter's timeout
// has expired. It returns "" otherwise, and also if this member should not campaign, for example because it is
// slow, leaving or not a voter.
func (f *Monitor) DeadLeader() (leader string, term uint64) {
	s := &f.silence
	s.mu.Lock()
	if quiet, _ := f.silent(s.leader); !quiet {
		s.timedOutIn = 0 // contact with the leader since then overrides any voter's timeout
	}
	leader, term = s.leader, s.term
	passed := s.timedOutIn == term
	s.mu.Unlock()
	if leader == "" || leader == f.cfg.ID || f.member.Leaving() || !f.votes() || f.cfg.Health.StandsAside(leader) {
		return "", 0
	}
	gone := passed || (f.leaderGone(leader) && f.member.LeaderID() == leader)
	if !gone || f.member.State() == raft.Leader || f.member.CurrentTerm() != term {
		return "", 0
	}
	return leader, term
}

// logEnd is the last entry of a member's log.
type logEnd struct {
	term, index uint64
	id          string
}

// before reports whether a is a better candidate than b. The more up-to-date log wins. Ties go to the lowest ID
// that is greater than after, or if neither ID is greater, to the lowest ID.
func (a logEnd) before(b logEnd, after string) bool {
	switch {
	case a.term != b.term:
		return a.term > b.term
	case a.index != b.index:
		return a.index > b.index
	case (a.id > after) != (b.id > after):
		return a.id > after
	}
	return a.id < b.id
}

// tiesAfter returns the ID after which the tie-break between equal logs starts: the dead leader's, or "" for
// plain ID order. If the lowest ID always won, two voters that can win an election but cannot replicate would
// succeed each other forever. That matters only with five or more voters, because fewer have no quorum without
// those two.
func (f *Monitor) tiesAfter(leader string) string {
	if len(f.otherVoters()) < 4 {
		return ""
	}
	return leader
}

// campaignIfLeaderDead polls the voters once, and campaigns if a quorum considers the leader dead and it is
// this voter's turn.
func (f *Monitor) campaignIfLeaderDead(leader string, term uint64, round int) {
	ctx, cancel := context.WithTimeout(f.ctx, 2*f.cfg.Heartbeat/deadWaitDivisor)
	defer cancel()
	mine, ok := f.logEnd(ctx)
	if !ok {
		return // raft is stuck, so it could not campaign either
	}
	f.silence.mu.Lock()
	silent := f.silence.timedOutIn == term
	f.silence.mu.Unlock()
	silent = silent || f.leaderLink.brokenIn.Load() == term // so that a voter that hears nothing from the leader, and cannot test its link, can agree
	others := f.otherVoters()
	responses := make(chan *logEnd, len(others)) // nil if the voter disagrees or fails
	for _, id := range others {
		if id == leader || !f.member.Spawn(func() {
			reply, err := f.cfg.Peers.Call(ctx, id, &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_LeaderDead{LeaderDead: &trivetpb.LeaderDeadRequest{
					Leader: leader, Term: term, LastTerm: mine.term, LastIndex: mine.index, Silent: silent,
				}},
			})
			r := reply.GetLeaderDead()
			if err != nil || !r.GetDead() {
				f.cfg.Log.Debug("a voter still considers the leader alive", "voter", id, "leader", leader, "term", term, "error", err)
				responses <- nil
				return
			}
			responses <- &logEnd{r.LastTerm, r.LastIndex, id}
		}) {
			responses <- nil
		}
	}
	agree, rank := 1, 0
	for range others {
		theirs := <-responses // every call returns once ctx is done
		if theirs == nil {
			continue
		}
		agree++
		if theirs.before(mine, f.tiesAfter(leader)) {
			rank++
		}
	}
	f.cfg.Log.Debug("the leader is down or unresponsive", "leader", leader, "term", term, "silent", silent, "agree", agree, "rank", rank, "round", round)
	if agree <= (len(others)+1)/2 || (rank > 0 && round <= rank*deadRounds) || time.Since(f.started) < time.Duration(f.concededUntil.Load()) {
		return
	}
	// Recheck just before campaigning, because raft accepts TimeoutNow in any state. A change after this point
	// costs an unnecessary election.
	if l, t := f.DeadLeader(); l != leader || t != term {
		return
	}
	f.cfg.Log.Info("starting an election: the leader is down or unresponsive", "leader", leader, "term", term, "silent", silent, "agree", agree)
	if f.member.State() == raft.Candidate {
		// A candidate that is collecting pre-votes would not restart before its timer expires. A heartbeat in
		// the old leader's name first makes it a follower again.
		f.cfg.Transport.Inject(&raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader),
			Term: term,
		}, nil)
	}
	f.replacements.Add(1)
	f.CampaignNow(leader)
}

// LeaderDead tells another voter whether this one also considers the leader dead, and where its log ends.
func (f *Monitor) LeaderDead(ctx context.Context, from string, r *trivetpb.LeaderDeadRequest) *trivetpb.LeaderDeadReply {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Heartbeat/deadWaitDivisor)
	defer cancel()
	no := &trivetpb.LeaderDeadReply{}
	// Probe the link to the leader now. If it drops only large packets, this member may not have noticed yet.
	f.leaderLink.suspect()
	for {
		verdicts := f.liveness.changes()
		// A voter in an earlier term can still agree, since it knows no later leader either.
		if f.member.CurrentTerm() > r.Term || r.Leader == f.cfg.ID || !f.votes() {
			return no
		}
		dead := f.leaderGone(r.Leader)
		var later <-chan time.Time
		if r.Silent && !dead {
			var left time.Duration
			if dead, left = f.silent(r.Leader); !dead {
				later = time.After(left)
			}
		}
		if dead && f.cfg.Health.StandsAside(r.Leader) {
			return &trivetpb.LeaderDeadReply{Dead: true} // report an empty log, so that this slow voter ranks last
		}
		if dead {
			end, ok := f.logEnd(ctx)
			if !ok {
				return no // raft is stuck, so it could not vote
			}
			if (logEnd{r.LastTerm, r.LastIndex, from}).before(end, f.tiesAfter(r.Leader)) {
				f.concededUntil.Store(int64(time.Since(f.started) + f.cfg.Heartbeat/deadPauseDivisor))
			}
			f.heardOfTimeout(r)
			return &trivetpb.LeaderDeadReply{Dead: true, LastTerm: end.term, LastIndex: end.index}
		}
		select {
		case <-verdicts:
		case <-later:
		case <-ctx.Done():
			return no
		}
	}
}

// heardOfTimeout records that another voter's timeout has expired, because this voter may be the best
// candidate.
func (f *Monitor) heardOfTimeout(r *trivetpb.LeaderDeadRequest) {
	s := &f.silence
	s.mu.Lock()
	changed := r.Silent && s.term == r.Term && s.leader == r.Leader && s.timedOutIn < r.Term
	if changed {
		s.timedOutIn = r.Term
	}
	s.mu.Unlock()
	if changed {
		f.member.Changed()
	}
}

// RaftResponds reports whether raft's main goroutine handles a message before ctx is done. The message has term 0, so it
// has no effect.
func (f *Monitor) RaftResponds(ctx context.Context) bool {
	if f.member.CurrentTerm() == 0 {
		return true // in term 0, raft would accept the message and take the sender for its leader
	}
	reply := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{RespChan: reply, Command: &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(f.cfg.ID), Addr: []byte(f.cfg.ID),
	}}
	select {
	case f.cfg.Transport.Out <- rpc:
	case <-f.cfg.Transport.Stop:
		return false
	case <-ctx.Done():
		return false
	}
	select {
	case <-reply:
		return true
	case <-ctx.Done():
		return false
	}
}

// logEnd returns where this member's log ends once raft has handled the messages that are waiting: a leader's last ones may
// have arrived just before its death was noticed. It returns false if raft does not respond in time.
func (f *Monitor) logEnd(ctx context.Context) (logEnd, bool) {
	if !f.RaftResponds(ctx) {
		return logEnd{}, false
	}
	end := logEnd{id: f.cfg.ID}
	stats := f.member.RaftStats()
	for _, of := range []string{"last_log", "last_snapshot"} {
		index, _ := strconv.ParseUint(stats[of+"_index"], 10, 64) // formatted by raft, so always valid
		term, _ := strconv.ParseUint(stats[of+"_term"], 10, 64)
		if index > end.index {
			end.index, end.term = index, term
		}
	}
	return end, true
}

// CampaignNow makes raft start an election, as if member from had sent a TimeoutNow. raft then skips the
// pre-vote, and voters grant their vote even if they know a leader. It returns false if the transport is
// closed.
func (f *Monitor) CampaignNow(from string) bool {
	return f.cfg.Transport.Inject(&raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from),
	}, nil)
}

// StandsAside reports whether this member should not campaign after raft's timeout, because it is slow or
// because an overload explains the leader's silence.
func (f *Monitor) StandsAside() bool {
	f.silence.mu.Lock()
	leader, term := f.silence.leader, f.silence.term
	f.silence.mu.Unlock()
	mayStillLead := leader != "" && leader != f.cfg.ID && term == f.member.CurrentTerm() && !f.liveness.dead(leader)
	return f.cfg.Health.Declines() != nil || mayStillLead && time.Since(f.member.LastContact()) < f.cfg.Health.Patience(leader)
}
