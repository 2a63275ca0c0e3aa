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

	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// Leadership is handed over by a request of our own: the leader asks a voter
// whose log is as long as its own to stand for election now, which makes that
// one give its raft a TimeoutNow (Raft dissertation §3.10). raft's own transfer
// picks a peer that may be dead and can stay stuck, refusing every write (its
// issue 696); this one changes nothing here until the other has won.
//
// In order, for the term that this node leads:
//
//  1. The other voters are asked where their logs end. The longest goes first;
//     one that does not answer is not chosen.
//  2. The proposer pauses: what comes from here on waits in the queue. What is
//     under way is awaited. From then on this log grows no more, so that the
//     chosen one's can become as long, and stays so: otherwise, under load, it
//     would stand with a log that is an entry short, and get no vote from here.
//  3. The chosen one is told this log's end. It answers once its own is as long,
//     having put a TimeoutNow before its raft.
//  4. It wins, and this node steps down: what waits goes to it. Or it does not
//     within an election timeout: the proposer goes on.
//
// A slow leader (slow.go) may never commit what is in flight. It waits only briefly in step 2, and
// names its commit index in step 3: a quorum elects the successor without it.
//
// No safety rests on any of it: whoever wins has won an election of Raft's. The
// pause lasts two election timeouts at most (2 and 3), and one more (4).

// Errors of TransferLeadership.
var (
	// ErrNotLeader means that this member is not the leader.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrNotVoter means that the target is not a voter, or that there is no other voter.
	ErrNotVoter = errors.New("no voter to transfer leadership to")
	// ErrNotCaughtUp means that no target was reachable, willing and up to date before the timeout.
	// This member remains the leader.
	ErrNotCaughtUp = errors.New("the target has not caught up")
	// ErrNotElected means that the target did not win its election in time. Any member may be the
	// leader now.
	ErrNotElected = errors.New("the target was not elected")
	// ErrNoSuccessor means that every other voter is stopping, has failed or refuses connections, as
	// when the whole cluster shuts down. It wraps ErrNotCaughtUp.
	ErrNoSuccessor = fmt.Errorf("%w: all other voters are down, failed or stopping", ErrNotCaughtUp)
)

// TransferLeadership transfers leadership to the given voter or, if to is empty, to the reachable
// voter with the longest log. It returns nil once this member has stepped down and the named
// target, if any, is the leader. A transfer to the current leader does nothing. Requests are still
// accepted; writes wait for the election.
//
// The error wraps ErrNotLeader, ErrNotVoter, ErrNotCaughtUp, ErrNotElected or the context's error.
// A failed transfer is harmless. Concurrent calls run one at a time.
func (n *Node) TransferLeadership(ctx context.Context, to string) error {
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
		return fmt.Errorf("transferring leadership: %w", ErrNotLeader)
	case to == n.cfg.ID:
		return nil
	}
	voters := n.otherVoters()
	if to != "" && !slices.Contains(voters, to) {
		return fmt.Errorf("transferring leadership: %w: %q is not a voter", ErrNotVoter, to)
	}
	if to != "" {
		voters = []string{to}
	}
	if len(voters) == 0 {
		return fmt.Errorf("transferring leadership: %w: this is the only voter", ErrNotVoter)
	}
	if err := n.transfer(ctx, term, voters); err != nil {
		if errors.Is(err, ErrNotCaughtUp) && n.leads() == 0 {
			err = ErrNotLeader // an election came first, so the caller can turn to its winner
		}
		return fmt.Errorf("transferring leadership of term %d: %w", term, err)
	}
	if to == "" {
		return nil
	}
	// The term is over here; who won the next is heard from its first message.
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.Timing.Election)
	defer cancel()
	for {
		signal := n.changes()
		leader := n.leaderID()
		switch {
		case leader == to:
			return nil
		case leader != "":
			return fmt.Errorf("transferring leadership of term %d: %w: member %s won", term, ErrNotElected, leader)
		case ctx.Err() != nil:
			return fmt.Errorf("transferring leadership of term %d: %w: no leader is known", term, ErrNotElected)
		case n.ctx.Err() != nil:
			return fmt.Errorf("transferring leadership of term %d: %w: %w", term, ErrNotElected, errStopped)
		}
		n.awaitChange(ctx, signal)
	}
}

// otherVoters lists the voters except this member.
func (n *Node) otherVoters() []string { return raftconf.OtherVoters(n.configuration(), n.cfg.ID) }

// transferLag is how far behind, in entries, a target may be when the proposer
// pauses for it: what is sent in one message or two.
const transferLag = 128

// transfer hands the term over to one of the voters, and returns nil once this
// node does not lead it any more.
func (n *Node) transfer(ctx context.Context, term uint64, voters []string) error {
	// One that is far behind is let catch up first, with nobody waiting.
	var ranked []string
	for {
		// A slow voter becomes eligible again when the quorum needs it.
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
			return fmt.Errorf("%w: %w", ErrNotCaughtUp, ctx.Err())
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
		return fmt.Errorf("%w: uncommitted entries are still in flight", ErrNotCaughtUp)
	case <-n.ctx.Done():
		return errStopped
	}
	lastErr := fmt.Errorf("%w: no voter was contacted", ErrNotCaughtUp)
	for _, id := range ranked {
		if n.leads() != term {
			return nil
		}
		if err := n.requestCampaign(ready, term, id, required()); err != nil {
			lastErr = fmt.Errorf("%w: %w", ErrNotCaughtUp, err)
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
		// Not the next one at once: this one may yet be at it.
		return fmt.Errorf("%w: member %s", ErrNotElected, id)
	}
	return lastErr
}

// rankVoters asks voters where their logs end, and returns those that follow
// this node in the term and are not far behind, the longest log first; and how
// many are dead or take no leadership. It waits for all of them, but not long for
// some once others have answered.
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

// requestCampaign asks a voter to stand for election, and returns nil once it does, or may
// do so: if its answer is lost.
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

// servePromote stands for election if the asking leader is this member's, and
// this member's log is as long as that leader's, or is so within the wait.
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
			if !n.failover.CampaignNow(from) {
				return refuse("is stopping")
			}
			return &trivetpb.PromoteReply{}
		case expired:
			return refuse("its log ends at %d, not %d", last, r.LastIndex)
		}
		time.Sleep(time.Millisecond) // an entry takes about as long
	}
}

// Resign prepares the member to stop: it transfers leadership, declines it from then on while
// another voter is available, and makes Ready fail. Reads and writes are still served. It returns
// nil once this member is not the leader. Resign cannot be undone, and Close calls it.
func (n *Node) Resign(ctx context.Context) error {
	if !n.end.resigned.Swap(true) {
		n.awaitPins(ctx)
	}
	if len(n.otherVoters()) == 0 {
		return nil // there is nobody to take over
	}
	return n.handOver(ctx)
}

// leaving reports whether the node stands for no election that it can help.
func (n *Node) leaving() bool { return n.end.resigned.Load() || n.end.stopping.Load() }

// handOver gives leadership to whoever can have it, and returns once this node
// does not lead any more.
func (n *Node) handOver(ctx context.Context) error {
	for {
		err := n.TransferLeadership(ctx, "")
		if err == nil || errors.Is(err, ErrNotLeader) {
			return nil
		}
		if ctx.Err() != nil || n.ctx.Err() != nil || errors.Is(err, ErrNotVoter) || errors.Is(err, ErrNoSuccessor) {
			return err
		}
		n.log.Debug("leadership has not been transferred yet", "error", err)
		n.awaitChange(ctx, n.changes())
	}
}

// drain waits until nothing waits to be written and nothing is under way.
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
