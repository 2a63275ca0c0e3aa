package raftnode

import (
	"context"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
)

// peerHandler routes the requests of the peer port to the code that serves them.
type peerHandler struct{ *Node }

var _ peer.Handler = peerHandler{}

// Forward proposes a follower's writes (forward.go).
func (h peerHandler) Forward(ctx context.Context, from string, r *trivetpb.ForwardRequest) *trivetpb.ForwardReply {
	return h.serveForward(ctx, from, r)
}

// ReadIndexAtOnce and ReadIndex return the read index for a follower's reads.
func (h peerHandler) ReadIndexAtOnce(from peer.Caller, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	h.counters.peerReads.Add(1)
	return h.reads.ReadIndexAtOnce(from, r)
}

func (h peerHandler) ReadIndex(ctx context.Context, r *trivetpb.ReadIndexRequest) *trivetpb.ReadIndexReply {
	h.counters.peerReads.Add(1)
	return h.reads.ReadIndex(ctx, r)
}

// Confirm returns this member's term to a leader that is confirming reads.
func (h peerHandler) Confirm(r *trivetpb.ConfirmRequest) *trivetpb.ConfirmReply {
	h.counters.peerReads.Add(1)
	return h.reads.Confirm(r)
}

// Promote starts an election for a leader that is transferring leadership (handover.go).
func (h peerHandler) Promote(ctx context.Context, from string, r *trivetpb.PromoteRequest) *trivetpb.PromoteReply {
	return h.servePromote(ctx, from, r)
}

// Member reports this member's status (status.go), and stores introductions or tests the disk on request.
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

// Membership performs or relays a membership change (membership.go).
func (h peerHandler) Membership(ctx context.Context, from string, r *trivetpb.MembershipRequest) *trivetpb.MembershipReply {
	return h.serveMembership(ctx, from, r)
}

// LeaderDead reports whether this member also considers the leader dead.
func (h peerHandler) LeaderDead(ctx context.Context, from string, r *trivetpb.LeaderDeadRequest) *trivetpb.LeaderDeadReply {
	return h.failover.LeaderDead(ctx, from, r)
}

// Certify signs a certificate for another member's API (certify.go).
func (h peerHandler) Certify(from peer.Caller, r *trivetpb.CertifyRequest) *trivetpb.CertifyReply {
	return h.serveCertify(from, r)
}

// Hash serves a peer's request to compare state hashes (package statecheck).
func (h peerHandler) Hash(ctx context.Context, from string, r *trivetpb.HashRequest) *trivetpb.HashReply {
	return h.states.Hash(ctx, from, r)
}

// Health reports this member's measured delays and health to a peer (slow.go).
func (h peerHandler) Health() *trivetpb.HealthReply { return h.serveHealth() }
