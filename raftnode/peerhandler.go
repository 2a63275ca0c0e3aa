package raftnode

import (
	"context"

	"trivet/raftnode/internal/peer"
	"trivet/trivetpb"
)

// peerHandler answers what other members ask this one: each request of the peer port, and
// where it is served.
type peerHandler struct{ *Node }

var _ peer.Handler = peerHandler{}

// Forward takes writes for the leader: forward.go.
func (h peerHandler) Forward(ctx context.Context, from string, r *trivetpb.ForwardRequest) *trivetpb.ForwardReply {
	return h.serveForward(ctx, from, r)
}

// ReadIndexAtOnce and ReadIndex prove a follower's read.
func (h peerHandler) ReadIndexAtOnce(from peer.Caller, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	h.counters.peerReads.Add(1)
	return h.reads.ReadIndexAtOnce(from, r)
}

func (h peerHandler) ReadIndex(ctx context.Context, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	h.counters.peerReads.Add(1)
	return h.reads.ReadIndex(ctx, r)
}

// Confirm tells a leader whether its term is still this member's.
func (h peerHandler) Confirm(r *trivetpb.ConfirmRequest) *trivetpb.ConfirmReply {
	h.counters.peerReads.Add(1)
	return h.reads.Confirm(r)
}

// Promote has this member stand for election, for a leader that is to go: handover.go.
func (h peerHandler) Promote(ctx context.Context, from string, r *trivetpb.PromoteRequest) *trivetpb.PromoteReply {
	return h.servePromote(ctx, from, r)
}

// Member says how this member is: status.go.
func (h peerHandler) Member(r *trivetpb.MemberRequest) *trivetpb.MemberReply {
	reply := h.serveMember(r)
	switch {
	case len(r.GetIntroductions()) > 0:
		reply.DiskStalled = !h.storeIntroductions(r.Introductions)
	case r.GetTestDisk():
		reply.DiskStalled = h.cannotWrite()
	}
	return reply
}

// Membership adds, removes, promotes and demotes: membership.go.
func (h peerHandler) Membership(ctx context.Context, from string, r *trivetpb.MembershipRequest) *trivetpb.MembershipReply {
	return h.serveMembership(ctx, from, r)
}

// LeaderDead finds out with the others whether the leader's process is dead.
func (h peerHandler) LeaderDead(ctx context.Context, from string, r *trivetpb.LeaderDeadRequest) *trivetpb.LeaderDeadReply {
	return h.failover.LeaderDead(ctx, from, r)
}

// Certify signs a certificate for another member's API: certify.go.
func (h peerHandler) Certify(from peer.Caller, r *trivetpb.CertifyRequest) *trivetpb.CertifyReply {
	return h.serveCertify(from, r)
}

// Hash compares the members' states.
func (h peerHandler) Hash(ctx context.Context, from string, r *trivetpb.HashRequest) *trivetpb.HashReply {
	return h.states.Hash(ctx, from, r)
}

// Health reports this member's delays: slow.go.
func (h peerHandler) Health() *trivetpb.HealthReply { return h.serveHealth() }
