package raftnode

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/readindex"
	"trivet/store"
)

// Membership changes on the leader
//
// A change is planned against the latest committed configuration, and raft applies it only if that is still
// current (prevIndex). No lock is needed: of two changes planned against the same configuration, one succeeds
// and the other is planned again.
//
// raft accepts one uncommitted change at a time (Raft dissertation §4.1), and none before an entry of its own
// term is committed (Ongaro, "bug in single-server membership changes", raft-dev, 2015). This code also waits
// until the term-start entry is applied, because until then its committed configuration may be stale.
//
// Every wait for a raft future also ends at the deadline or at shutdown, after which a future may never
// complete.

// changeAsLeader performs a membership change. If this member is not the leader, it returns NO_LEADER, and the
// caller retries.
func (n *Node) changeAsLeader(ctx context.Context, req *trivetpb.MembershipRequest) *trivetpb.MembershipReply {
	maybeApplied, changed := false, false
	refuse := func(p *trivetpb.Problem) *trivetpb.MembershipReply {
		// Adding a voter takes two steps. If the second fails, the outcome must not be "not applied".
		return &trivetpb.MembershipReply{Problem: withOutcome(p, maybeApplied || changed)}
	}
	if req.Change == trivetpb.MembershipRequest_FINALIZE {
		return &trivetpb.MembershipReply{Problem: n.finalizeAsLeader(ctx)}
	}
	if req.Change == trivetpb.MembershipRequest_TRANSFER {
		if p := n.transferTo(ctx, req.Id); p != nil {
			return refuse(p)
		}
		_, index, _ := n.confs.Now()
		return &trivetpb.MembershipReply{Index: index, Changed: true, Leader: n.awaitLeader(ctx)}
	}
	for {
		lead := n.proposer.Leading()
		if lead == nil {
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: readindex.ErrNotLeading.Error()})
		}
		conf, index, _ := n.confs.Now()
		step, p := n.planChange(req, conf)
		switch {
		case p != nil:
			return refuse(p)
		case step == nil:
			return &trivetpb.MembershipReply{
				Index: index, Changed: changed, Members: configured(conf),
				UnknownMember: req.Change == trivetpb.MembershipRequest_REMOVE && !changed && n.neverRemoved(ctx, req.Id),
			}
		}
		if step.catchUp && !n.awaitCaughtUp(ctx, req.Id, step.do == nil) {
			if p := n.stillLeads(lead); p != nil {
				return refuse(p)
			}
			if req.Change == trivetpb.MembershipRequest_ADD {
				return &trivetpb.MembershipReply{Index: index, Changed: changed, CatchingUp: true, Members: configured(conf)}
			}
			return refuse(conflict("member %s has not caught up in time; it remains a replica", req.Id))
		}
		if step.do == nil {
			continue // plan again, now that the member's incarnation is recorded
		}
		if step.catchUp {
			if err := n.capacity.CheckPromotion(ctx, req.Id); err != nil {
				return refuse(conflict("%v", err))
			}
		}
		if step.voters != nil {
			if p := n.checkQuorum(ctx, step.voters); p != nil {
				return refuse(p)
			}
		}
		if step.self {
			// A leader that removed itself would lead a cluster it no longer belongs to, and then leave it
			// leaderless for an election timeout. After a transfer, it is removed like any follower while
			// writes continue.
			if p := n.transferTo(ctx, ""); p != nil && !groupcommit.IsNotLeader(p) {
				// Whatever the outcome of the transfer, the change itself was not applied.
				return refuse(&trivetpb.Problem{Code: p.Code, Detail: "cannot transfer leadership before the change: " + p.Detail})
			}
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "leadership was transferred so that this member can be removed or demoted"})
		}
		n.log.Info("changing the membership", "change", req.Change.String(), "member", req.Id, "address", req.Peer, "on", index)
		var err error
		if req.Change == trivetpb.MembershipRequest_REMOVE {
			err = n.noteRemoval(ctx, lead, req.Id)
		} else if step.catchUp {
			err = n.introduceVoter(ctx, conf, index, req.Id)
		}
		if err == nil {
			err = n.makeChange(ctx, step, index)
		}
		switch {
		case err == nil:
			changed = true
		case errors.Is(err, errChangeUnknown):
			maybeApplied = true
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: "the change timed out while in flight"})
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			maybeApplied = true
			return refuse(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "the leader was lost while the change was in flight"})
		default:
			// Not applied: another change won, leadership was lost, or raft did not accept it in time.
			n.log.Debug("a membership change failed", "error", err)
			select {
			case <-ctx.Done():
				return refuse(&trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the change timed out: " + err.Error()})
			case <-time.After(groupcommit.RetryPause):
			}
		}
	}
}

func conflict(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_MEMBER_CONFLICT, Detail: fmt.Sprintf(format, args...)}
}

// maxMembers limits the cluster size. Every configuration lists all members, and the leader sends each of them
// every entry.
const maxMembers = 64

// changeStep is one change of raft's configuration, with its preconditions.
type changeStep struct {
	// catchUp requires the member to catch up first.
	catchUp bool
	// voters are the voters after the change, a quorum of which must be healthy. It is nil if the set of voters
	// does not change.
	voters []string
	// self is set if the change removes or demotes the leader.
	self bool
	// do submits the change. It is nil if the member's incarnation is needed but not known yet.
	do func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture
}

// planChange returns the next step toward the requested membership, or nil if conf already satisfies the
// request.
func (n *Node) planChange(req *trivetpb.MembershipRequest, conf raft.Configuration) (*changeStep, *trivetpb.Problem) {
	id := raft.ServerID(req.Id)
	s, listed := raftconf.ServerOf(conf, req.Id)
	votes := listed && s.Suffrage == raft.Voter
	peer, incarnation, pin := raftconf.SplitAddress(s.Address)
	if len(req.Key) > 0 {
		key := hex.EncodeToString(req.Key)
		if pin != "" && pin != key && (req.Incarnation == "" || incarnation == req.Incarnation) {
			return nil, conflict("member %s %v: %s", req.Id, errOtherKey, otherKeyHint(req.Id))
		}
		pin = key
	}
	address := func(incarnation string) raft.ServerAddress { return raftconf.ServerAddress(req.Peer, incarnation, pin) }
	if req.Change == trivetpb.MembershipRequest_ADD || req.Change == trivetpb.MembershipRequest_MOVE {
		for _, other := range conf.Servers {
			if other.ID != id && raftconf.PeerOf(other) == req.Peer {
				return nil, conflict("the address %s is used by member %s", req.Peer, other.ID)
			}
		}
	}
	promote := &changeStep{
		catchUp: true,
		voters:  append(raftconf.Voters(conf), req.Id),
		do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.AddVoter(id, s.Address, prev, timeout)
		},
	}
	if incarnation == "" {
		promote.do = nil
	}
	left := without(raftconf.Voters(conf), req.Id)
	switch req.Change {
	case trivetpb.MembershipRequest_ADD:
		switch {
		case listed && peer != req.Peer && incarnation != "" && incarnation == req.Incarnation:
			// The member was admitted, missed the response, and retries from a new address. It cannot request a
			// move instead, because it does not run until it has joined.
			return moveStep(s, address(incarnation)), nil
		case listed && peer != req.Peer:
			return nil, conflict("member %s is at %s; to move it to %s, start it there with its data directory", req.Id, peer, req.Peer)
		case listed && req.Incarnation != "" && incarnation != req.Incarnation && (incarnation != "" || votes):
			// A voter without a recorded incarnation has already voted from some directory, and that directory
			// would not ask to join.
			return nil, conflict("member %s %v: remove it and add it again", req.Id, errDataDirChanged)
		case listed && votes && !req.Voter:
			return nil, conflict("member %s is a voter: demote it, or remove it first", req.Id)
		case listed && incarnation == "" && req.Incarnation != "":
			return moveStep(s, address(req.Incarnation)), nil
		case listed && !votes && req.Voter:
			return promote, nil
		case listed:
			return nil, nil
		case len(conf.Servers) >= maxMembers:
			return nil, conflict("the cluster already has the maximum of %d members", maxMembers)
		}
		return &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.AddNonvoter(id, address(req.Incarnation), prev, timeout)
		}}, nil

	case trivetpb.MembershipRequest_REMOVE:
		switch {
		case !listed:
			return nil, nil
		case req.Incarnation != "" && incarnation != "" && incarnation != req.Incarnation:
			return nil, conflict("member %s was replaced since its removal was requested: retry to remove the replacement", req.Id)
		}
		step := &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.RemoveServer(id, prev, timeout)
		}}
		if votes {
			step.voters, step.self = left, req.Id == n.cfg.ID
		}
		return step, lastVoter(votes, left, req.Id)

	case trivetpb.MembershipRequest_PROMOTE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case votes:
			return nil, nil
		}
		return promote, nil

	case trivetpb.MembershipRequest_DEMOTE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case !votes:
			return nil, nil
		}
		return &changeStep{voters: left, self: req.Id == n.cfg.ID, do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
			return r.DemoteVoter(id, prev, timeout)
		}}, lastVoter(votes, left, req.Id)

	case trivetpb.MembershipRequest_MOVE:
		switch {
		case !listed:
			return nil, noMember(req.Id)
		case incarnation != "" && req.Incarnation != "" && incarnation != req.Incarnation:
			return nil, conflict("member %s %v: remove it and add it again", req.Id, errDataDirChanged)
		}
		if incarnation == "" {
			incarnation = req.Incarnation
		}
		if s.Address == address(incarnation) {
			return nil, nil
		}
		return moveStep(s, address(incarnation)), nil
	}
	return nil, &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: "unknown membership change"}
}

// moveStep changes a member's configured address, which includes its incarnation and key, and keeps its role.
func moveStep(s raft.Server, to raft.ServerAddress) *changeStep {
	return &changeStep{do: func(r *raft.Raft, prev uint64, timeout time.Duration) raft.IndexFuture {
		if s.Suffrage == raft.Voter {
			return r.AddVoter(s.ID, to, prev, timeout)
		}
		return r.AddNonvoter(s.ID, to, prev, timeout)
	}}
}

func noMember(id string) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: fmt.Sprintf("member %s does not exist", id)}
}

func lastVoter(votes bool, left []string, id string) *trivetpb.Problem {
	if votes && len(left) == 0 {
		return conflict("member %s is the only voter", id)
	}
	return nil
}

func without(ids []string, id string) []string {
	kept := []string{}
	for _, other := range ids {
		if other != id {
			kept = append(kept, other)
		}
	}
	return kept
}

// errChangeUnknown means that the wait ended while the change was in flight.
var errChangeUnknown = errors.New("raftnode: the change was in flight")

// makeChange submits a change that is conditional on the configuration at the log index given by on, and
// returns nil once it is applied locally. After errChangeUnknown, raft.ErrLeadershipLost or
// raft.ErrRaftShutdown, the outcome is unknown. After any other error, the change was not applied.
func (n *Node) makeChange(ctx context.Context, step *changeStep, on uint64) error {
	timeout := maxMembershipWait
	if deadline, ok := ctx.Deadline(); ok {
		if timeout = time.Until(deadline); timeout <= 0 {
			return context.DeadlineExceeded
		}
	}
	done := make(chan error, 1)
	go func() { done <- n.awaitFuture(step.do(n.raft, on, timeout)) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	case <-n.ctx.Done():
	case <-n.raftStopped:
	}
	return errChangeUnknown
}

// A request to remove an unknown member is either a retry or a mistyped ID, and the configuration cannot tell
// which. So the leader records each removal in the log before making it. A record of a removal that then failed
// is harmless, because records are consulted only for IDs that are not members.
//
// The record is the cached result of a no-op command. Like any cached result, it lasts
// store.IdempotencyMS, is replaced by a restore, and is not stored if the cache is full.

// removalKey returns the prefix of the idempotency keys that record a member's removals. Clients' keys cannot
// collide with it, because they contain only visible characters (docs/reference/http-retries.md).
func removalKey(id string) string { return "\x00removed " + id + " " }

// noteRemoval records that a member is about to be removed. It fails if, for example, the term has ended,
// leadership is being transferred, or ctx is done.
func (n *Node) noteRemoval(ctx context.Context, lead *groupcommit.Leadership, id string) error {
	command, err := (&trivetpb.Command{
		Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{}}, // a no-op, because it names no upload
		// Each record has a unique key, because a replay would not extend the first one's lifetime.
		IdempotencyKey: strconv.AppendUint([]byte(removalKey(id)), lead.Now(), 10),
		Fingerprint:    make([]byte, store.FingerprintBytes),
	}).MarshalVT()
	if err != nil {
		return err
	}
	done := n.proposer.ProposeIn(lead, command)
	if done == nil {
		return readindex.ErrNotLeading
	}
	select {
	case <-done:
		if n.proposer.Leading() != lead {
			return readindex.ErrNotLeading
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.raftStopped:
		return errStopped
	}
}

// neverRemoved reports whether there is no record of a removal of id, which is not a member. It returns false
// if this member cannot tell.
func (n *Node) neverRemoved(ctx context.Context, id string) bool {
	// A deposed leader may have missed both the member and its removal.
	if _, err := n.reads.ConfirmLeadership(ctx); err != nil || n.store.Loading() {
		return false
	}
	return !n.store.HasIdempotencyKey(removalKey(id))
}

// checkQuorum refuses a change if fewer than a quorum of the resulting voters are healthy. A configuration
// takes effect before it commits (Raft dissertation §4.1), so without that quorum neither it nor any later
// entry could commit.
func (n *Node) checkQuorum(ctx context.Context, voters []string) *trivetpb.Problem {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	healthy := 0
	var silent []string
	for _, id := range voters {
		wg.Go(func() {
			r := n.askMember(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if r != nil && r.Failed == "" {
				healthy++
			} else {
				silent = append(silent, id)
			}
		})
	}
	wg.Wait()
	slices.Sort(silent)
	if healthy <= len(voters)/2 {
		return conflict("the change would leave %d voters, only %d healthy, which is not a quorum; start %s first, or add voters", len(voters), healthy, strings.Join(silent, ", "))
	}
	return nil
}

// askMember returns a member's status, or nil if it does not respond.
func (n *Node) askMember(ctx context.Context, id string) *trivetpb.MemberReply {
	if id == n.cfg.ID {
		return n.serveMember(nil)
	}
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{}}})
	if err != nil {
		return nil
	}
	n.contacts.heard(id, reply.GetMember()) // cached, so that an isolated member can still list its peers' URLs
	return reply.GetMember()
}

// catchUpPause is the interval for polling a member that is catching up.
const catchUpPause = 10 * time.Millisecond

// awaitCaughtUp waits until a member is within an election timeout of the commit index. A voter further behind
// could delay commits (Raft dissertation §4.2.1). In each round, the member must apply what was committed when
// the round began, and it has caught up once a round is that short.
//
// With needsIncarnation, it also waits until the member's incarnation is recorded, which the member requests
// when it joins or starts. It gives up shortly before ctx's deadline, so that the caller can still respond.
func (n *Node) awaitCaughtUp(ctx context.Context, id string, needsIncarnation bool) bool {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*9/10)
		defer cancel()
	}
	round, target := time.Now(), n.raft.CommitIndex()
	for {
		ask, cancel := context.WithTimeout(ctx, memberTimeout)
		r := n.askMember(ask, id)
		cancel()
		if r != nil && r.Failed == "" && r.Leader == n.cfg.ID && r.AppliedIndex >= target {
			if time.Since(round) <= n.cfg.Timing.Election && (!needsIncarnation || n.hasKnownIncarnation(id)) {
				return true
			}
			round, target = time.Now(), n.raft.CommitIndex()
		}
		select {
		case <-time.After(catchUpPause):
		case <-ctx.Done():
			return false
		case <-n.ctx.Done():
			return false
		}
		if n.proposer.Leading() == nil {
			return false
		}
	}
}

// hasKnownIncarnation reports whether the latest applied configuration records a member's incarnation, or no
// longer lists the member.
func (n *Node) hasKnownIncarnation(id string) bool {
	conf, _, _ := n.confs.Now()
	s, ok := raftconf.ServerOf(conf, id)
	return !ok || raftconf.IncarnationOf(s) != ""
}

// transferTo calls transferLeadership and converts its error to a Problem: NO_LEADER if this member is not the
// leader.
func (n *Node) transferTo(ctx context.Context, to string) *trivetpb.Problem {
	err := n.transferLeadership(ctx, to)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errNotLeader):
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: err.Error()}
	case errors.Is(err, errNotVoter), errors.Is(err, errNotCaughtUp):
		return conflict("%v", err)
	}
	if p := n.stopped(); p != nil {
		return p.(*trivetpb.Problem)
	}
	// The target may still win.
	return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Unknown: true, Detail: err.Error()}
}

// awaitLeader waits briefly for a leader to be known, and returns its ID or "".
func (n *Node) awaitLeader(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.Timing.Election)
	defer cancel()
	for {
		signal := n.changes()
		if id := n.leaderID(); id != "" || ctx.Err() != nil || n.ctx.Err() != nil {
			return id
		}
		n.awaitChange(ctx, signal)
	}
}

// stillLeads returns NO_LEADER if the given leadership has ended.
func (n *Node) stillLeads(lead *groupcommit.Leadership) *trivetpb.Problem {
	if n.proposer.Leading() != lead {
		return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: readindex.ErrNotLeading.Error()}
	}
	return nil
}
