package raftnode

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// Membership changes one member at a time (Raft dissertation §4.1 to §4.3), through log entries that hold the
// whole configuration. Any member accepts a request and sends it to the leader (this file), which validates and
// performs it (memberchange.go). A request describes the desired state and succeeds if that already holds, so
// it can be retried after an unknown outcome without an idempotency key.

// NewMember describes a member to add.
type NewMember struct {
	ID   string
	Peer string // HOST:PORT of its peer port
	// Replica makes the member a non-voter until it is promoted.
	Replica bool
	// Incarnation is JoinRequest.Incarnation, or empty if the member is added before it runs.
	Incarnation string
	// Key is JoinRequest.Key, or empty if it is unknown.
	Key string
}

// MemberChange is the result of a membership change.
type MemberChange struct {
	// Index is the log index of the current configuration.
	Index uint64
	// Changed is false if the membership was already as requested. If a response from the leader was
	// lost, this is judged by the configuration known at the time of the call.
	Changed bool
	// CatchingUp reports that a member added as a voter is still a replica. If it was started as a voter, it
	// requests its own promotion once it has caught up.
	CatchingUp bool
	// UnknownMember is set by RemoveMember if there is no such member and none was removed within
	// store.IdempotencyMS. It is false if the leader cannot tell.
	UnknownMember bool
	// Members is the resulting membership.
	Members []ConfiguredMember
	// Keys maps the IDs of Members to their pinned public keys. It is nil unless all voters have one.
	Keys map[string]string

	leader string
}

// ConfiguredMember is a member's entry in the cluster configuration.
type ConfiguredMember struct {
	ID, Peer string
	Voter    bool
}

// AddMember adds a member. It can be called on any member. A voter is first added as a replica, and promoted if
// it catches up before ctx is done (see MemberChange.CatchingUp). Adding an existing member at the same address
// succeeds, in the same role or as a promotion.
//
// All membership changes return errors of type *trivetpb.Problem: BAD_REQUEST for an invalid ID or address,
// MEMBER_CONFLICT if the change is not allowed, NOT_FOUND for an unknown member, OVERLOADED if too many changes
// are pending, and NO_LEADER, TIMEOUT or DRAINING if it did not complete. Unknown is set if it may have been or
// may still be applied.
func (n *Node) AddMember(ctx context.Context, m NewMember) (MemberChange, error) {
	req, err := m.request()
	if err != nil {
		return MemberChange{}, err
	}
	return n.changeMembers(ctx, req)
}

// CheckNewMember returns the error with which AddMember would refuse m because it is invalid or conflicts with
// the current configuration. It changes nothing, and does not check whether m could be promoted to voter.
func (n *Node) CheckNewMember(ctx context.Context, m NewMember) error {
	req, err := m.request()
	if err != nil {
		return err
	}
	if p := checkMembership(req); p != nil {
		return p
	}
	if _, err := n.AwaitRead(ctx, ReadOptions{}); err != nil {
		return err
	}
	conf, _, _ := n.confs.Now()
	if _, p := n.planChange(req, conf); p != nil {
		return p
	}
	return nil
}

func (m NewMember) request() (*trivetpb.MembershipRequest, error) {
	key, err := hex.DecodeString(m.Key)
	if err != nil {
		return nil, &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: fmt.Sprintf("the key %.100q of member %s is not hexadecimal", m.Key, m.ID)}
	}
	return &trivetpb.MembershipRequest{
		Change: trivetpb.MembershipRequest_ADD, Id: m.ID, Peer: m.Peer, Voter: !m.Replica, Incarnation: m.Incarnation, Key: key,
	}, nil
}

// CheckID returns an error if id is not a valid Config.ID.
func CheckID(id string) error {
	if !peer.ValidID(id) {
		return fmt.Errorf("%.100q is not a valid member ID (1 to 64 of a-z, A-Z, 0-9, '.', '-', '_')", id)
	}
	return nil
}

// RemoveMember removes any member, including this one; a leader first transfers leadership. The removed member
// stops at its next contact with a peer. Removing an unknown member succeeds (see MemberChange.UnknownMember).
// The ID can be reused with an empty data directory, and a delayed request never removes such a replacement.
//
// The error is MEMBER_CONFLICT if the member has been replaced or is the only voter, or if no quorum of healthy
// voters would remain.
func (n *Node) RemoveMember(ctx context.Context, id string) (MemberChange, error) {
	conf, _, _ := n.confs.Now()
	s, _ := raftconf.ServerOf(conf, id)
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_REMOVE, Id: id, Incarnation: raftconf.IncarnationOf(s)})
}

// PromoteMember makes a replica a voter once it has caught up. It returns MEMBER_CONFLICT if the replica has
// not caught up shortly before ctx's deadline. Promoting a voter does nothing.
func (n *Node) PromoteMember(ctx context.Context, id string) (MemberChange, error) {
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_PROMOTE, Id: id})
}

// DemoteMember makes a voter a replica. Demoting a replica does nothing.
func (n *Node) DemoteMember(ctx context.Context, id string) (MemberChange, error) {
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_DEMOTE, Id: id})
}

// Transfer is like transferLeadership, but can be called on any member and returns the errors of AddMember. It
// returns the new leader, or "" if that is not known in time. Without a target, it succeeds as soon as the
// leader has changed, whatever the cause.
func (n *Node) Transfer(ctx context.Context, to string) (leader string, err error) {
	c, err := n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_TRANSFER, Id: to})
	return c.leader, err
}

// maxChanging limits the pending changes that one member requests. A change that waits for a catch-up occupies
// one of the leader's request slots for that connection (peer.maxServing), which writes and reads also need.
const maxChanging = 8

// changeMembers sends a change to the leader, and retries until it has a final response or ctx is done.
func (n *Node) changeMembers(ctx context.Context, req *trivetpb.MembershipRequest) (MemberChange, error) {
	if p := checkMembership(req); p != nil {
		return MemberChange{}, p
	}
	select {
	case n.changing <- struct{}{}:
		defer func() { <-n.changing }()
	default:
		return MemberChange{}, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED,
			Detail: fmt.Sprintf("%d membership changes are already pending", maxChanging)}
	}
	if err := n.awaitRelease(ctx, Linearizable); err != nil {
		return MemberChange{}, err
	}
	before, _, _ := n.confs.Now()
	maybeApplied := false
	ask := n.askForChange
	if req.Change == trivetpb.MembershipRequest_TRANSFER && req.Id == "" {
		ask = (&openTransfer{n: n}).ask
	}
	for {
		if err := n.stopped(); err != nil {
			if req.Change == trivetpb.MembershipRequest_REMOVE && req.Id == n.cfg.ID && errors.Is(n.Err(), ErrRemoved) {
				return MemberChange{Changed: true}, nil // the removal succeeded, and closed the connection before the response
			}
			return MemberChange{}, withOutcome(err.(*trivetpb.Problem), maybeApplied)
		}
		signal := n.changes()
		r, lost := ask(ctx, req, n.leaderID())
		maybeApplied = maybeApplied || lost
		p := r.GetProblem()
		switch {
		case p == nil:
			if maybeApplied && !r.Changed && !r.UnknownMember {
				// An earlier attempt, whose response was lost, may have made the change.
				step, _ := n.planChange(req, before)
				r.Changed = step != nil && !(step.catchUp && r.CatchingUp) // a promotion that still awaits the catch-up has not happened
			}
			n.awaitConfiguration(ctx, r.Index)
			return memberChange(r), nil
		case !groupcommit.IsNotLeader(p):
			return MemberChange{}, withOutcome(p, maybeApplied)
		}
		n.awaitChange(ctx, signal)
		if ctx.Err() != nil {
			code := trivetpb.Code_NO_LEADER
			if maybeApplied {
				code = trivetpb.Code_TIMEOUT
			}
			return MemberChange{}, &trivetpb.Problem{Code: code, Unknown: maybeApplied,
				Detail: "the membership change timed out waiting for a leader: " + p.Detail}
		}
	}
}

// awaitConfiguration waits briefly until this member has applied the configuration at index, so that the
// caller's next request sees it. The change has succeeded even if the wait times out.
func (n *Node) awaitConfiguration(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	for {
		_, now, changed := n.confs.Now()
		if now >= index {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-n.ctx.Done():
			return
		}
	}
}

// withOutcome marks p's outcome as unknown if an earlier attempt may have been applied.
func withOutcome(p *trivetpb.Problem, maybeApplied bool) *trivetpb.Problem {
	if maybeApplied && !p.Unknown {
		p = proto.Clone(p).(*trivetpb.Problem)
		p.Unknown = true
	}
	return p
}

// askForChange makes one attempt, locally or at the leader. If no leader is known, it asks the other members to
// relay the request, because a member that has moved may be unreachable for the leader (admission.go). lost
// reports that some member may have acted without returning a final response.
func (n *Node) askForChange(ctx context.Context, req *trivetpb.MembershipRequest, leader string) (_ *trivetpb.MembershipReply, lost bool) {
	if leader == n.cfg.ID {
		r := n.changeAsLeader(ctx, req)
		return r, r.GetProblem().GetUnknown()
	}
	targets := []string{leader}
	passOn := false
	if leader == "" {
		targets, passOn = n.others(), true
	}
	problem := &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "no leader is known"}
	for _, id := range targets {
		r, err := n.callChange(ctx, id, req, passOn)
		switch {
		case err == nil && !groupcommit.IsNotLeader(r.GetProblem()):
			return r, lost
		case err == nil:
			problem = r.Problem
		case errors.Is(err, peer.ErrNotSent):
			problem = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: err.Error()}
		default: // the request may have been executed
			problem = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Unknown: true, Detail: err.Error()}
		}
		lost = lost || problem.Unknown
		if ctx.Err() != nil {
			break
		}
	}
	return &trivetpb.MembershipReply{Problem: problem}, lost
}

// openTransfer is the state of a leadership transfer without a target. Unlike the other changes, it is not
// idempotent: a retry at the new leader would transfer leadership again.
type openTransfer struct {
	n    *Node
	from string // the first leader that was asked
	lost bool   // set if an attempt may have been applied
}

// ask is like askForChange, but sends the request only to the first leader that it has seen. Once another
// member leads, it reports success.
func (t *openTransfer) ask(ctx context.Context, req *trivetpb.MembershipRequest, leader string) (_ *trivetpb.MembershipReply, lost bool) {
	refuse := func(code trivetpb.Code, detail string) *trivetpb.MembershipReply {
		return &trivetpb.MembershipReply{Problem: &trivetpb.Problem{Code: code, Detail: detail}}
	}
	switch {
	case t.from == "" && t.lost: // the request was relayed to an unknown leader, so a retry is unsafe
		return refuse(trivetpb.Code_TIMEOUT, "the response to the transfer was lost; check which member leads"), false
	case t.from == "":
		t.from = leader
	case leader == "":
		return refuse(trivetpb.Code_NO_LEADER, "no leader is known"), false
	case leader != t.from:
		return &trivetpb.MembershipReply{Changed: true, Leader: leader}, false
	}
	r, lost := t.n.askForChange(ctx, req, leader)
	if t.lost = t.lost || lost; r.Problem == nil && r.Leader != "" && r.Leader == t.from {
		return refuse(trivetpb.Code_NO_LEADER, "member "+t.from+" was elected again"), lost
	}
	return r, lost
}

// callChange sends a change to another member, with a slightly shorter timeout so that the response arrives
// before ctx is done.
func (n *Node) callChange(ctx context.Context, id string, req *trivetpb.MembershipRequest, passOn bool) (*trivetpb.MembershipReply, error) {
	req = proto.Clone(req).(*trivetpb.MembershipRequest)
	req.PassOn, req.TimeoutMs = passOn, uint64(maxMembershipWait.Milliseconds())
	if deadline, ok := ctx.Deadline(); ok {
		req.TimeoutMs = uint64(max(0, time.Until(deadline)).Milliseconds() * 9 / 10)
	}
	ctx, cancel := context.WithTimeout(ctx, maxMembershipWait)
	defer cancel()
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Membership{Membership: req}})
	if err != nil {
		return nil, err
	}
	if reply.GetMembership() == nil {
		return nil, fmt.Errorf("member %s runs a version that does not support membership changes: %w", id, peer.ErrNotSent)
	}
	return reply.GetMembership(), nil
}

// maxMembershipWait is the longest that a change requested by another member may take.
const maxMembershipWait = 60 * time.Second

// serveMembership performs another member's request, or relays it to the leader.
func (n *Node) serveMembership(ctx context.Context, from string, req *trivetpb.MembershipRequest) *trivetpb.MembershipReply {
	if p := checkMembership(req); p != nil {
		return &trivetpb.MembershipReply{Problem: p}
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Duration(req.TimeoutMs)*time.Millisecond, maxMembershipWait))
	defer cancel()
	leader := n.leaderID()
	if leader == n.cfg.ID || leader == "" || leader == from || !req.PassOn {
		return n.changeAsLeader(ctx, req)
	}
	r, err := n.callChange(ctx, leader, req, false)
	if err != nil {
		return &trivetpb.MembershipReply{Problem: &trivetpb.Problem{
			Code: trivetpb.Code_NO_LEADER, Unknown: !errors.Is(err, peer.ErrNotSent), Detail: err.Error(),
		}}
	}
	return r
}

// checkMembership validates a request without regard to the current membership.
func checkMembership(req *trivetpb.MembershipRequest) *trivetpb.Problem {
	bad := func(format string, args ...any) *trivetpb.Problem {
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: fmt.Sprintf(format, args...)}
	}
	withAddress := req.Change == trivetpb.MembershipRequest_ADD || req.Change == trivetpb.MembershipRequest_MOVE
	switch {
	case req.Change == trivetpb.MembershipRequest_UNSPECIFIED || trivetpb.MembershipRequest_Change_name[int32(req.Change)] == "":
		return bad("this version does not support membership change type %d", req.Change)
	case req.Change == trivetpb.MembershipRequest_TRANSFER && req.Id == "", req.Change == trivetpb.MembershipRequest_FINALIZE:
	case !peer.ValidID(req.Id):
		return bad("%v", CheckID(req.Id))
	case withAddress && !raftconf.IsAddress(req.Peer):
		return bad("peer %.100q is not HOST:PORT", req.Peer)
	case req.Incarnation != "" && !raftconf.ValidIncarnation(req.Incarnation):
		return bad("%.100q is not a valid incarnation (1 to 64 of a-z, A-Z, 0-9)", req.Incarnation)
	case len(req.Key) != 0 && len(req.Key) != sha256.Size:
		return bad("the key of member %s has %d bytes; a SHA-256 hash has %d", req.Id, len(req.Key), sha256.Size)
	}
	return nil
}

func memberChange(r *trivetpb.MembershipReply) MemberChange {
	c := MemberChange{Index: r.Index, Changed: r.Changed, CatchingUp: r.CatchingUp, UnknownMember: r.UnknownMember, leader: r.Leader}
	for _, m := range r.Members {
		c.Members = append(c.Members, ConfiguredMember{ID: m.Id, Peer: m.Peer, Voter: m.Voter})
	}
	c.Keys = pinnedKeys(r.Members)
	return c
}

// others lists the IDs of the other members in the latest configuration or, if it lists no others, of those
// known at the bootstrap or join.
func (n *Node) others() []string {
	var ids []string
	for _, s := range n.configuration().Servers {
		if string(s.ID) != n.cfg.ID {
			ids = append(ids, string(s.ID))
		}
	}
	if len(ids) == 0 {
		for id := range n.storage.Peers {
			if id != n.cfg.ID {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

func configured(conf raft.Configuration) []*trivetpb.ConfiguredMember {
	var members []*trivetpb.ConfiguredMember
	for _, s := range conf.Servers {
		members = append(members, &trivetpb.ConfiguredMember{Id: string(s.ID), Peer: raftconf.PeerOf(s), Voter: s.Suffrage == raft.Voter, Key: raftconf.PinOf(s)})
	}
	return members
}
