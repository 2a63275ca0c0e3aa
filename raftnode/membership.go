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

	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// Members come and go one at a time (Raft dissertation §4.1 to §4.3), by entries
// of the log that hold the whole configuration. Any node takes a change and sends
// it to the leader (this file); the leader decides and makes it (memberchange.go).
// A change is a statement of how things shall be: it may be asked for again, by
// whoever does not know what became of it, and is a success if it is so
// already. That is why a change that may have been made goes out again without
// an identity.

// NewMember is a member to be added.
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
	// CatchingUp reports that a new voter is still a replica. If it was started as a voter, it requests
	// its own promotion once it has caught up.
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

// AddMember adds a member. It can be called on any member. A voter is first added as a replica, and
// promoted if it catches up before ctx is done (see MemberChange.CatchingUp). Adding an existing
// member at the same address succeeds, in the same role or as a promotion.
//
// All membership changes return errors of type *trivetpb.Problem: BAD_REQUEST for an invalid ID or
// address, MEMBER_CONFLICT if the change is not allowed, NOT_FOUND for an unknown member, and
// NO_LEADER, TIMEOUT or DRAINING if it did not complete. Unknown is set if it may have been or may
// still be applied.
func (n *Node) AddMember(ctx context.Context, m NewMember) (MemberChange, error) {
	req, err := m.request()
	if err != nil {
		return MemberChange{}, err
	}
	return n.changeMembers(ctx, req)
}

// CheckNewMember returns the error with which AddMember would refuse m now. It changes nothing.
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
	if _, p := n.decide(req, conf); p != nil {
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

// RemoveMember removes any member, including this one; a leader first transfers leadership. The
// removed member stops at its next contact with a peer. Removing an unknown member succeeds (see
// MemberChange.UnknownMember). The ID can be reused with an empty data directory, and a delayed
// request never removes such a replacement.
//
// The error is MEMBER_CONFLICT if the member has been replaced, or if no quorum of healthy voters
// would remain.
func (n *Node) RemoveMember(ctx context.Context, id string) (MemberChange, error) {
	conf, _, _ := n.confs.Now()
	s, _ := raftconf.ServerOf(conf, id)
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_REMOVE, Id: id, Incarnation: raftconf.IncarnationOf(s)})
}

// PromoteMember makes a replica a voter once it has caught up. It returns MEMBER_CONFLICT if ctx is
// done first. Promoting a voter does nothing.
func (n *Node) PromoteMember(ctx context.Context, id string) (MemberChange, error) {
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_PROMOTE, Id: id})
}

// DemoteMember makes a voter a replica. Demoting a replica does nothing.
func (n *Node) DemoteMember(ctx context.Context, id string) (MemberChange, error) {
	return n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_DEMOTE, Id: id})
}

// Transfer is like TransferLeadership, but can be called on any member and returns the errors of
// AddMember. It returns the new leader, or "" if that is not known in time. Without a target, it is
// complete once another member leads than at its start, whatever the cause.
func (n *Node) Transfer(ctx context.Context, to string) (leader string, err error) {
	c, err := n.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_TRANSFER, Id: to})
	return c.leader, err
}

// maxChanging bounds the changes that wait at one node, this one's own included:
// one that waits for a member to catch up holds a place among the requests that
// the leader answers on a connection (peer.maxServing), which are for writes and reads.
const maxChanging = 8

// changeMembers takes a change to the leader, again and again until it has an
// answer or the time is up.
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
	maybeApplied := false // an attempt may have got through
	ask := n.askForChange
	if req.Change == trivetpb.MembershipRequest_TRANSFER && req.Id == "" {
		ask = (&openTransfer{n: n}).ask
	}
	for {
		if err := n.stopped(); err != nil {
			if req.Change == trivetpb.MembershipRequest_REMOVE && req.Id == n.cfg.ID && errors.Is(n.Err(), ErrRemoved) {
				return MemberChange{Changed: true}, nil // the answer was cut off with it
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
				// The leader may have found done what an attempt without an answer did.
				step, _ := n.decide(req, before)
				r.Changed = step != nil && !(step.catchUp && r.CatchingUp) // or that step is still to come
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

// awaitConfiguration waits until this node, too, has applied the configuration of
// an entry, so that who asks it next is told of it: for a moment at most, as the
// change is made whether or not this node has heard.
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

// withOutcome is p after attempts that may have got through: a refusal then says
// nothing about them.
func withOutcome(p *trivetpb.Problem, maybeApplied bool) *trivetpb.Problem {
	if maybeApplied && !p.Unknown {
		p = proto.Clone(p).(*trivetpb.Problem)
		p.Unknown = true
	}
	return p
}

// askForChange makes one attempt: here, at the leader, or through any member
// that knows the leader if this one does not. One that has moved may be
// unknown to all but those that it calls (admission.go). lost says that a member
// was asked which gave no final answer, and may have acted.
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
		default: // it may have been acted on
			problem = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Unknown: true, Detail: err.Error()}
		}
		lost = lost || problem.Unknown
		if ctx.Err() != nil {
			break
		}
	}
	return &trivetpb.MembershipReply{Problem: problem}, lost
}

// openTransfer is a transfer without a target. It is the one change that cannot be repeated: the new leader would hand back.
type openTransfer struct {
	n    *Node
	from string // the first leader that was asked
	lost bool   // an attempt may have got through
}

// ask is askForChange, but asks no other leader than the first.
func (t *openTransfer) ask(ctx context.Context, req *trivetpb.MembershipRequest, leader string) (_ *trivetpb.MembershipReply, lost bool) {
	refuse := func(code trivetpb.Code, detail string) *trivetpb.MembershipReply {
		return &trivetpb.MembershipReply{Problem: &trivetpb.Problem{Code: code, Detail: detail}}
	}
	switch {
	case t.from == "" && t.lost: // it was passed on to an unknown leader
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

// callChange asks another member, which has a little less time than there is, so
// that its answer still arrives.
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

// maxMembershipWait bounds a change that another member asks for.
const maxMembershipWait = 60 * time.Second

// serveMembership answers another member's request for a change.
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

// checkMembership says what is wrong with a change whatever the membership is.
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

// others lists the other members as far as this one knows them: by its log or,
// if that holds none yet, as they were when it was let in.
func (n *Node) others() []string {
	var ids []string
	for _, s := range n.configuration().Servers {
		if string(s.ID) != n.cfg.ID {
			ids = append(ids, string(s.ID))
		}
	}
	if len(ids) == 0 {
		for id := range n.storage.peers {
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
