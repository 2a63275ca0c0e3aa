package failover

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/trivetpb"
)

// The fast path for a leader whose process is dead (liveness.go). Raft would
// wait for its timeouts; here the followers agree that there is nobody to wait
// for, and one of them stands for election at once.
//
//   - A voter that sees its leader dead asks the other voters whether they do
//     too, in a term that is not over, and where their logs end. One that has not
//     noticed yet waits a little before it says no: the streams of a process end
//     all at once, and word of it comes in any order.
//   - With a majority of all voters that see it dead, itself included, the voter
//     whose log is the longest (last term, last index, then by ID: tiesAfter) gives
//     its own raft a TimeoutNow. So two do not stand at a time and split the
//     vote, nor one that would not get it.
//   - The others wait, and ask again, as often as it takes. Whoever is second in
//     rank stands if nothing has come of the first for some rounds, and so on.
//
// Logs may grow while this goes on, by what the leader sent last and what waits
// in the network or in raft. Then two may take each other for the first, and
// nobody stands until they ask again, a moment later. Or two may take themselves
// for the first: one of them has told the other where its log ended, and it grew
// since. So a voter that has answered one whose log was longer does not stand
// for a moment, whatever it is told then.
//
// A leader that is silent (stopped, cut off) is found out by raft: the first
// member whose timeout passes stands for election. But the others refuse it
// their pre-votes until their own timeouts, which are drawn at random, have
// passed too, and then it has to wait for another one, or they stand against each
// other. So from the first timeout on the same is done for a leader of which a
// majority has heard nothing for as long as the shortest timeout. A leader that
// a majority does not hear has lost its lease, or is about to.
//
// A leader that no request reaches (leaderlink.go) counts as dead.
//
// Safety. A TimeoutNow is a message that raft must bear at any time, from any
// leader: it makes a candidate, which needs a majority's votes in a new term
// like every other. No entry is lost, no term has two leaders and no read is old,
// whatever is wrong here. raft asks for no pre-vote after a TimeoutNow, and
// voters grant although they know a leader, since the vote request is marked as
// a transfer's. That is wanted: pre-vote and the refusal protect a leader that
// lives from a member that has lost it, and here a majority has found that it
// does not live. They protect a leader for its followers' sake, not for safety
// (Raft dissertation §4.2.3).
//
// What a wrong verdict costs. A leader that lives, while a majority cannot dial
// it and has lost the streams that it had, is deposed: an election, some
// milliseconds without writes. A minority that is wrong has no effect. A leader
// that was restarted leads nothing any more, whether it was refused just before
// or is back already. Refusals count for a short time only, so that a member
// that came back and leads is not taken for dead by what it was.
//
// Liveness. Raft's own timeouts go on all the while, and do what this does not:
// if the leader is silent rather than dead, if no majority sees it dead, or
// if whoever stood died of it. Nonvoters are not asked, do not count and never
// stand: raft would make a candidate of one that is told TimeoutNow.

// Waits, as parts of the heartbeat timeout.
const (
	// deadWaitDivisor is how long a voter that is asked waits for its own verdict, and an
	// asker for answers.
	deadWaitDivisor = 5
	// deadPauseDivisor is how long it takes until the next round.
	deadPauseDivisor = 10
)

// deadRounds is how many rounds the first in rank has before the second stands,
// and so on: long enough for an election on a slow disk.
const deadRounds = 4

// replaceDeadLeader runs until the member stops.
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
			// If there is no majority for long, ask less and less often.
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

// silence is what this voter knows of a leader that may be silent.
type silence struct {
	mu sync.Mutex
	// The last leader that was known, and its term.
	leader string
	term   uint64
	// passed is the last term in which a voter's timeout has passed.
	passed uint64
}

// noteTimeout notes whom this voter follows, and that its own timeout has passed
// if it does not any more: raft forgets the leader then, and asks for
// pre-votes in the same term.
func (f *Monitor) noteTimeout() {
	term, leader := f.member.CurrentTerm(), f.member.LeaderID()
	if f.member.CurrentTerm() != term {
		return // it changes: there is another notice
	}
	s := &f.silence
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != "" {
		s.leader, s.term = leader, term
		f.member.ResetElectionTimeout()
	} else if s.term == term && f.member.State() == raft.Candidate {
		s.passed = term
	}
}

// silent reports whether nothing was heard of the leader for a heartbeat timeout, or longer
// during an overload, and how much of that time is left.
func (f *Monitor) silent(leader string) (bool, time.Duration) {
	left := max(f.cfg.Heartbeat, f.cfg.Health.Patience(leader)) - time.Since(f.member.LastContact())
	return left <= 0, left
}

// DeadLeader returns the leader of this voter's term that it sees dead, or
// silent if somebody's timeout has passed; "" if there is none.
func (f *Monitor) DeadLeader() (leader string, term uint64) {
	s := &f.silence
	s.mu.Lock()
	if quiet, _ := f.silent(s.leader); !quiet {
		s.passed = 0 // it was heard of since, whoever's timeout had passed
	}
	leader, term = s.leader, s.term
	passed := s.passed == term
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

// logEnd is where a log ends, and whose it is.
type logEnd struct {
	term, index uint64
	id          string
}

// before reports whether a goes before b in standing for election. Equal logs go in the order of their IDs, starting
// after the given one and wrapping around.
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

// levelRotation is the first feature level at which ties rotate. Voters that disagree on the order split the vote.
const levelRotation = 10

// tiesAfter returns the ID after which the order of equal logs starts. If the lowest ID always went first, two voters
// that can win an election but not replicate would succeed each other forever. Only five or more voters have a quorum
// without two of them.
func (f *Monitor) tiesAfter(leader string) string {
	if f.member.Level() < levelRotation || len(f.otherVoters()) < 4 {
		return ""
	}
	return leader
}

// campaignIfLeaderDead asks the voters once, and stands for election if a majority
// sees the leader dead and it is this one's turn.
func (f *Monitor) campaignIfLeaderDead(leader string, term uint64, round int) {
	ctx, cancel := context.WithTimeout(f.ctx, 2*f.cfg.Heartbeat/deadWaitDivisor)
	defer cancel()
	mine, ok := f.logEnd(ctx)
	if !ok {
		return // raft hangs: it could not stand either
	}
	f.silence.mu.Lock()
	silent := f.silence.passed == term
	f.silence.mu.Unlock()
	silent = silent || f.leaderLink.brokenIn.Load() == term // a voter that hears nothing of it cannot test its link
	others := f.otherVoters()
	responses := make(chan *logEnd, len(others)) // nil: does not see it dead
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
		theirs := <-responses // each comes by the time that the context ends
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
	// As late as can be: raft takes a TimeoutNow in any state. What changes from
	// here until it does costs an election.
	if l, t := f.DeadLeader(); l != leader || t != term {
		return
	}
	f.cfg.Log.Info("starting an election: the leader is down or unresponsive", "leader", leader, "term", term, "silent", silent, "agree", agree)
	if f.member.State() == raft.Candidate {
		// It asks for pre-votes, and would not begin anew before its timer says
		// so. A heartbeat of the leader that it had makes it a follower again.
		f.cfg.Transport.Inject(&raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader)},
			Term:      term,
		}, nil)
	}
	f.replacements.Add(1)
	f.CampaignNow(leader)
}

// LeaderDead answers another voter's question.
func (f *Monitor) LeaderDead(ctx context.Context, from string, r *trivetpb.LeaderDeadRequest) *trivetpb.LeaderDeadReply {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.Heartbeat/deadWaitDivisor)
	defer cancel()
	no := &trivetpb.LeaderDeadReply{}
	f.leaderLink.suspect() // this member may have sent nothing large lately
	for {
		verdicts := f.liveness.changes()
		// One that lags in its term knows no later leader either.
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
			return &trivetpb.LeaderDeadReply{Dead: true} // an empty log ranks last
		}
		if dead {
			end, ok := f.logEnd(ctx)
			if !ok {
				return no // raft hangs: it would not vote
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

// heardOfTimeout notes that another voter's timeout has passed: this one may be
// the one to stand.
func (f *Monitor) heardOfTimeout(r *trivetpb.LeaderDeadRequest) {
	s := &f.silence
	s.mu.Lock()
	changed := r.Silent && s.term == r.Term && s.leader == r.Leader && s.passed < r.Term
	if changed {
		s.passed = r.Term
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
		return true // raft would take the sender for its leader
	}
	reply := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{RespChan: reply, Command: &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(f.cfg.ID), Addr: []byte(f.cfg.ID)},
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
		index, _ := strconv.ParseUint(stats[of+"_index"], 10, 64) // raft wrote them
		term, _ := strconv.ParseUint(stats[of+"_term"], 10, 64)
		if index > end.index {
			end.index, end.term = index, term
		}
	}
	return end, true
}

// CampaignNow makes raft stand for election now, as if the member named had asked
// for it; false if the transport has closed. raft asks nobody beforehand
// (pre-vote) and the voters grant though they know a leader: the vote requests
// say that it is a transfer.
func (f *Monitor) CampaignNow(from string) bool {
	return f.cfg.Transport.Inject(&raft.TimeoutNowRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from)},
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
