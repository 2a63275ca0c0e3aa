package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// reconcilePause is how often a member checks its own entry in the configuration.
const reconcilePause = 250 * time.Millisecond

// reconcileWait is the timeout of one attempt to correct the member's entry in the configuration.
const reconcileWait = 10 * time.Second

// reconcile keeps this member's entry in the configuration correct: its address, incarnation and public key,
// and its role if it joined as a voter. The member must do this itself, because a request to the leader can be
// lost, and no other member remembers that a change is due.
//
// If it knows no leader, or is not in its applied configuration, it calls the other members. The handshake
// tells it whether it was removed, and tells them its current address.
func (n *Node) reconcile() {
	alone, told, key := 0, "", n.cfg.PeerTLS.key()
	for {
		pause := reconcilePause
		conf, index, changed := n.confs.Now()
		s, listed := raftconf.ServerOf(conf, n.cfg.ID)
		var req *trivetpb.MembershipRequest
		switch {
		case n.forming(): // there is no configuration yet
		case listed && key != "" && raftconf.IncarnationOf(s) == n.storage.Incarnation && raftconf.PinOf(s) != "" && raftconf.PinOf(s) != key:
			n.fail(fmt.Errorf("member %s %w: %s", n.cfg.ID, errOtherKey, otherKeyHint(n.cfg.ID)))
			return
		case n.configuredAddress() != n.advertise,
			// The member's configuration entry has no incarnation yet. Only a data directory that has applied
			// its own admission may record its incarnation there.
			listed && raftconf.IncarnationOf(s) == "" && !n.storage.AwaitsConfiguration.Load(),
			// The member has a certificate, but its key is not pinned yet.
			listed && raftconf.PinOf(s) == "" && key != "" && !n.storage.AwaitsConfiguration.Load():
			req = &trivetpb.MembershipRequest{
				Change: trivetpb.MembershipRequest_MOVE, Id: n.cfg.ID, Peer: n.advertise, Incarnation: n.storage.Incarnation, Key: n.cfg.PeerTLS.keyBytes(),
			}
		case listed && s.Suffrage != raft.Voter && n.storage.BecomesVoter.Load():
			req = &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_PROMOTE, Id: n.cfg.ID}
		}
		if n.leaderID() == "" || !n.confs.Admitted() || (index > 0 && !listed) {
			alone++
		} else {
			alone = 0
		}
		if alone > 1 {
			n.callOthers()
		}
		if req != nil && n.ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(n.ctx, reconcileWait)
			c, err := n.changeMembers(ctx, req)
			cancel()
			switch {
			case err == nil:
				if req.Change == trivetpb.MembershipRequest_PROMOTE {
					n.recordPromotion()
				}
				if c.Changed {
					n.log.Info("updated this member's entry in the cluster configuration", "change", req.Change.String(), "address", cmp.Or(req.Peer, n.advertise), "index", c.Index)
				}
			case err != nil && n.ctx.Err() == nil:
				pause = 8 * reconcilePause
				if why := err.Error(); why != told {
					told = why
					n.log.Warn("cannot update this member's entry in the cluster configuration; will retry", "change", req.Change.String(), "address", req.Peer, "error", err)
				}
			}
		}
		select {
		case <-time.After(pause):
		case <-changed:
		case <-n.ctx.Done():
			return
		}
	}
}

// recordPromotion records that this member has become a voter, so that it does not undo a later demotion. It is
// called both when the leader reports the promotion and when a configuration with it is applied. The member
// requests a second promotion only if a crash loses the response, and a snapshot skips both the promotion and a
// demotion.
func (n *Node) recordPromotion() {
	if !n.storage.BecomesVoter.Load() {
		return
	}
	if err := n.storage.SetPromoted(); err != nil {
		n.log.Warn("cannot record the promotion to voter", "error", err)
	}
	n.storage.BecomesVoter.Store(false)
}

// configuredAddress returns the address at which peers call this member. It uses the latest configuration, even
// if uncommitted, because a member that has moved may learn of no commit until its peers know its new address.
func (n *Node) configuredAddress() string {
	conf := n.configuration()
	if s, listed := raftconf.ServerOf(conf, n.cfg.ID); listed {
		return raftconf.PeerOf(s)
	}
	if at := n.storage.Peers[n.cfg.ID]; at != "" && len(conf.Servers) == 0 {
		return at // as of the bootstrap or join
	}
	return n.cfg.AdvertisePeer
}

// callOthers contacts every other member, only for the effects of the handshake.
func (n *Node) callOthers() { n.call(n.others()) }

func (n *Node) call(ids []string) {
	ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
	defer cancel()
	done := make(chan struct{})
	for _, id := range ids {
		if !n.spawn(func() {
			n.askMember(ctx, id)
			select {
			case done <- struct{}{}:
			case <-ctx.Done():
			}
		}) {
			return
		}
	}
	for range ids {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}
