package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// Leadership transfer
//
// The leader asks an up-to-date voter to campaign, and that voter injects a TimeoutNow into its own raft (Raft
// dissertation §3.10). raft's built-in transfer is not used: it may pick a dead peer, and can get stuck
// rejecting every write (raft issue 696). Here the leader's raft is untouched until the target has won.
//
//   1. Ask the other voters where their logs end. Prefer the longest log, and skip voters that do not respond.
//   2. Pause the proposer, so that new writes queue up, and wait for the entries in flight. The log now stops
//      growing. Otherwise the target would always be an entry behind under load, and this member would deny it
//      its vote.
//   3. Send the last index to the target. It campaigns and responds once its log is that long.
//   4. If the target wins, this member steps down and forwards the queued writes. If it has not won within an
//      election timeout, the proposer resumes.
//
// A slow leader (slow.go) may never commit what is in flight. It waits only briefly in step 2, and sends its
// commit index in step 3: a quorum elects the successor without it.
//
// Safety does not depend on any of this, because the winner has won an ordinary Raft election. Writes pause for
// at most two election timeouts in steps 2 and 3, and one more in step 4.

// Errors of transferLeadership.
var (
	// errNotLeader means that this member is not the leader.
	errNotLeader = errors.New("this member is not the leader")
	// errNotVoter means that the target is not a voter, or that there is no other voter.
	errNotVoter = errors.New("no voter to transfer leadership to")
	// errNotCaughtUp means that no target was reachable, willing and up to date before the timeout.
	// This member remains the leader.
	errNotCaughtUp = errors.New("the target has not caught up")
	// errNotElected means that the target did not win its election in time. Any member may be the
	// leader now.
	errNotElected = errors.New("the target was not elected")
	// ErrNoSuccessor means that every other voter is stopping, has failed, cannot hold the data or refuses
	// connections, as when the whole cluster shuts down. If the transfer names a target, only that voter is
	// considered. It wraps errNotCaughtUp.
	ErrNoSuccessor = fmt.Errorf("%w: all other voters are down, failed or stopping", errNotCaughtUp)
)

// transferLeadership transfers leadership to the given voter or, if to is empty, to the reachable voter with
// the longest log. It returns nil once this member has stepped down and the named target, if any, is the
// leader. A transfer from the leader to itself does nothing. Requests are still accepted; writes wait for the
// election.
//
// The error wraps errNotLeader, errNotVoter, errNotCaughtUp, errNotElected or the context's error, unless the
// member has stopped. A failed transfer is harmless. Concurrent calls run one at a time.
func (n *Node) transferLeadership(ctx context.Context, to string) error {
	select {
	case n.transferring <- struct{}{}:
		defer func() { <-n.transferring }()
	case <-ctx.Done():
		return fmt.Errorf("transferring leadership: waiting for another transfer: %w", ctx.Err())
	case <-n.ctx.Done():
		return fmt.Errorf("transferring leadership: %w", errStopped)
	}
	term := n.leads()
	switch {
	case term == 0:
		return fmt.Errorf("transferring leadership: %w", errNotLeader)
	case to == n.cfg.ID:
		return nil
	}
	voters := n.otherVoters()
	if to != "" && !slices.Contains(voters, to) {
		return fmt.Errorf("transferring leadership: %w: %q is not a voter", errNotVoter, to)
	}
	if to != "" {
		voters = []string{to}
	}
	if len(voters) == 0 {
		return fmt.Errorf("transferring leadership: %w: this is the only voter", errNotVoter)
	}
	if err := n.transfer(ctx, term, voters); err != nil {
		if errors.Is(err, errNotCaughtUp) && n.leads() == 0 {
			err = errNotLeader // leadership was lost meanwhile, so the caller can retry at the new leader
		}
		return fmt.Errorf("transferring leadership of term %d: %w", term, err)
	}
	if to == "" {
		return nil
	}
	// This member's term has ended. The winner is known once its first message arrives.
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.Timing.Election)
	defer cancel()
	for {
		signal := n.changes()
		leader := n.leaderID()
		switch {
		case leader == to:
			return nil
		case leader != "":
			return fmt.Errorf("transferring leadership of term %d: %w: member %s won", term, errNotElected, leader)
		case ctx.Err() != nil:
			return fmt.Errorf("transferring leadership of term %d: %w: no leader is known", term, errNotElected)
		case n.ctx.Err() != nil:
			return fmt.Errorf("transferring leadership of term %d: %w: %w", term, errNotElected, errStopped)
		}
		n.awaitChange(ctx, signal)
	}
}

// otherVoters lists the voters except this member.
func (n *Node) otherVoters() []string { return raftconf.OtherVoters(n.configuration(), n.cfg.ID) }

// transferLag is how many entries a target may be behind when writes pause for it: about two AppendEntries
// requests.
const transferLag = 128

// transfer hands leadership to one of the voters. It returns nil once this member no longer leads the term.
func (n *Node) transfer(ctx context.Context, term uint64, voters []string) error {
	// Let a lagging target catch up before writes are paused.
	var ranked []string
	for {
		// Prefer voters that do not decline leadership for being slow. Recompute this in each round, because a
		// slow voter becomes eligible again when the quorum needs it.
		eligible := slices.DeleteFunc(slices.Clone(voters), n.health.PeerDeclines)
		if len(eligible) == 0 {
			eligible = voters
		}
		var gone int
		ranked, gone = n.rankVoters(ctx, term, eligible)
		if len(ranked) > 0 || n.leads() != term {
			break
		}
		if gone == len(voters) {
			return ErrNoSuccessor
		}
		select {
		case <-time.After(groupcommit.RetryPause):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errNotCaughtUp, ctx.Err())
		case <-n.ctx.Done():
			return errStopped
		}
	}
	emptied := n.proposer.Pause(term)
	defer n.proposer.Resume(term)
	ready, cancel := context.WithTimeout(ctx, 2*n.cfg.Timing.Election)
	defer cancel()
	var impatient <-chan time.Time
	if n.health.Declines() != nil {
		impatient = time.After(n.cfg.Timing.Election / 10)
	}
	required := n.raft.LastIndex
	select {
	case <-emptied:
	case <-impatient:
		required = n.raft.CommitIndex
	case <-ready.Done():
		return fmt.Errorf("%w: uncommitted entries are still in flight", errNotCaughtUp)
	case <-n.ctx.Done():
		return errStopped
	}
	lastErr := fmt.Errorf("%w: no voter was contacted", errNotCaughtUp)
	for _, id := range ranked {
		if n.leads() != term {
			return nil
		}
		if err := n.requestCampaign(ready, term, id, required()); err != nil {
			lastErr = fmt.Errorf("%w: %w", errNotCaughtUp, err)
			continue
		}
		n.log.Info("transferring leadership", "to", id, "term", term)
		elected, cancel := context.WithTimeout(ctx, n.cfg.Timing.Election)
		for signal := n.changes(); n.leads() == term && elected.Err() == nil && n.ctx.Err() == nil; signal = n.changes() {
			n.awaitChange(elected, signal)
		}
		cancel()
		if n.leads() != term {
			return nil
		}
		// Do not try the next voter yet: this one may still be campaigning.
		return fmt.Errorf("%w: member %s", errNotElected, id)
	}
	return lastErr
}

// rankVoters returns the voters that are in this term and nearly caught up, longest log first, and the number
// that refuse connections, have failed, are stopping or cannot hold the data. Once it has a candidate, it waits
// only briefly for the remaining responses.
func (n *Node) rankVoters(ctx context.Context, term uint64, voters []string) (ids []string, gone int) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.Election)
	defer cancel()
	type end struct {
		id   string
		last uint64
		gone bool
	}
	responses := make(chan end, len(voters))
	for _, id := range voters {
		if !n.spawn(func() {
			reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{}},
			})
			switch m := reply.GetMember(); {
			case err != nil:
				responses <- end{gone: errors.Is(err, syscall.ECONNREFUSED)}
			case m.GetFailed() != "" || m.GetResigned():
				responses <- end{gone: true}
			case m.GetTerm() != term || m.GetLostElection():
				responses <- end{}
			default:
				responses <- end{id: id, last: m.GetLastIndex()}
			}
		}) {
			responses <- end{}
		}
	}
	var ends []end
	var late <-chan time.Time
collect:
	for range voters {
		select {
		case e := <-responses:
			switch {
			case e.gone:
				gone++
			case e.id != "" && e.last+transferLag >= n.raft.LastIndex():
				ends = append(ends, e)
				if late == nil {
					timer := time.NewTimer(n.cfg.Timing.Election / 10)
					defer timer.Stop()
					late = timer.C
				}
			}
		case <-late:
			break collect
		case <-ctx.Done():
			break collect
		}
	}
	slices.SortFunc(ends, func(a, b end) int {
		return cmp.Or(cmp.Compare(b.last, a.last), cmp.Compare(a.id, b.id))
	})
	for _, e := range ends {
		ids = append(ids, e.id)
	}
	return ids, gone
}

// requestCampaign asks a voter to start an election. It returns nil if the voter has, or may have because its
// response was lost.
func (n *Node) requestCampaign(ctx context.Context, term uint64, id string, lastIndex uint64) error {
	wait := n.cfg.Timing.Election
	ctx, cancel := context.WithTimeout(ctx, wait+wait/2)
	defer cancel()
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_Promote{Promote: &trivetpb.PromoteRequest{
			Term: term, LastIndex: lastIndex, WaitMs: uint64(wait.Milliseconds()),
		}},
	})
	switch {
	case errors.Is(err, peer.ErrNotSent):
		return err
	case err != nil:
		n.log.Debug("cannot tell whether a voter started an election", "voter", id, "error", err)
	case reply.GetPromote().GetRefused() != "":
		return fmt.Errorf("member %s: %s", id, reply.GetPromote().GetRefused())
	}
	return nil
}

// servePromote starts an election if this member is a voter, the caller is its leader, and its log reaches the
// requested index within the requested wait.
func (n *Node) servePromote(ctx context.Context, from string, r *trivetpb.PromoteRequest) *trivetpb.PromoteReply {
	refuse := func(format string, args ...any) *trivetpb.PromoteReply {
		return &trivetpb.PromoteReply{Refused: fmt.Sprintf(format, args...)}
	}
	wait := min(time.Duration(r.WaitMs)*time.Millisecond, 2*n.cfg.Timing.Election)
	deadline := time.Now().Add(wait)
	for {
		last, slow := n.raft.LastIndex(), n.health.Declines()
		expired := ctx.Err() != nil || !time.Now().Before(deadline)
		switch {
		case n.leaving():
			return refuse("is stopping")
		case n.loops.stuck.Load():
			return refuse("is stuck")
		case slow != nil:
			return refuse("is slow: %v", slow)
		case n.raft.State() != raft.Follower || n.leaderID() != from || n.raft.CurrentTerm() != r.Term:
			// Just after an election, the leader's first heartbeat may still be in flight.
			if expired || n.raft.CurrentTerm() > r.Term {
				return refuse("does not follow %s in term %d", from, r.Term)
			}
		case last >= r.LastIndex:
			// This member may have been demoted or removed since the leader chose it. Its log now shows that.
			if !raftconf.IsVoter(n.configuration(), n.cfg.ID) {
				return refuse("is not a voter")
			}
			n.counters.handedTerm.Store(r.Term + 1)
			if !n.failover.CampaignNow(from) {
				return refuse("is stopping")
			}
			return &trivetpb.PromoteReply{}
		case expired:
			return refuse("its log ends at %d, not %d", last, r.LastIndex)
		}
		time.Sleep(time.Millisecond) // poll at an interval of about one entry's replication time
	}
}

// Resign prepares the member to stop: it transfers leadership, declines it from then on while another voter is
// available, and makes Ready fail. Reads and writes are still served. It returns nil once this member is not
// the leader, or if there is no other voter. Resign cannot be undone, and Close calls it.
func (n *Node) Resign(ctx context.Context) error {
	if !n.end.resigned.Swap(true) {
		n.awaitPins(ctx)
	}
	if len(n.otherVoters()) == 0 {
		return nil // no successor is possible
	}
	return n.handOver(ctx)
}

// leaving reports whether Resign or Close was called. The member then avoids campaigning.
func (n *Node) leaving() bool { return n.end.resigned.Load() || n.end.stopping.Load() }

// handOver retries a transfer to any voter until this member no longer leads, no successor is possible, or ctx
// is done.
func (n *Node) handOver(ctx context.Context) error {
	for {
		err := n.transferLeadership(ctx, "")
		if err == nil || errors.Is(err, errNotLeader) {
			return nil
		}
		if ctx.Err() != nil || n.ctx.Err() != nil || errors.Is(err, errNotVoter) || errors.Is(err, ErrNoSuccessor) {
			return err
		}
		n.log.Debug("leadership has not been transferred yet", "error", err)
		n.awaitChange(ctx, n.changes())
	}
}

// drain waits until no writes are queued or in flight.
func (n *Node) drain(ctx context.Context) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !n.proposer.Idle() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
