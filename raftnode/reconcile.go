package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftconf"
	"trivet/trivetpb"
)

// reconcilePause is how often a member compares the configuration with itself.
const reconcilePause = 250 * time.Millisecond

// reconcileWait is how long one attempt to change that may take.
const reconcileWait = 10 * time.Second

// reconcile keeps this member's entry in the cluster's configuration correct: its address, its data folder, its
// public key, and its vote if it joined to become a voter. The member has to do this itself, because a request to the leader can be lost,
// and no other member remembers that a change is due.
//
// If it hears of no leader, or is no member by what it has applied, it calls the others: they tell it if it was removed,
// and learn where it is now.
func (n *Node) reconcile() {
	alone, told, key := 0, "", n.cfg.PeerTLS.key()
	for {
		pause := reconcilePause
		conf, index, changed := n.confs.Now()
		s, listed := raftconf.ServerOf(conf, n.cfg.ID)
		var req *trivetpb.MembershipRequest
		switch {
		case n.forming(): // nobody knows anything yet
		case listed && key != "" && raftconf.IncarnationOf(s) == n.storage.incarnation && raftconf.PinOf(s) != "" && raftconf.PinOf(s) != key:
			n.fail(fmt.Errorf("member %s %w: %s", n.cfg.ID, errOtherKey, otherKeyHint(n.cfg.ID)))
			return
		case n.configuredAddress() != n.advertise,
			// As a version that knew no folders has left it. By what is applied, so not
			// if this folder is not the member's.
			listed && raftconf.IncarnationOf(s) == "" && n.store.Level() >= raftconf.LevelIncarnations && !n.storage.awaitsConfiguration.Load(),
			// It was started with a certificate for the first time, or the state has just got the level.
			listed && raftconf.PinOf(s) == "" && key != "" && n.store.Level() >= raftconf.LevelKeys && !n.storage.awaitsConfiguration.Load():
			req = &trivetpb.MembershipRequest{
				Change: trivetpb.MembershipRequest_MOVE, Id: n.cfg.ID, Peer: n.advertise, Incarnation: n.storage.incarnation, Key: n.cfg.PeerTLS.keyBytes(),
			}
		case listed && s.Suffrage != raft.Voter && n.storage.becomesVoter.Load():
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

// recordPromotion notes that this member votes, or did: it does not ask for that again,
// so that it can be demoted. It hears of it from the answer or from the log; only
// if a crash loses the first, and a snapshot passes over the second and over a
// demotion, it asks once more than it should.
func (n *Node) recordPromotion() {
	if !n.storage.becomesVoter.Load() {
		return
	}
	if err := n.storage.setPromoted(); err != nil {
		n.log.Warn("cannot record the promotion to voter", "error", err)
	}
	n.storage.becomesVoter.Store(false)
}

// configuredAddress returns where the others look for this member, as far as is known here,
// committed or not: one that has moved may hear of nothing that is, before the
// others know where it is.
func (n *Node) configuredAddress() string {
	conf := n.configuration()
	if s, listed := raftconf.ServerOf(conf, n.cfg.ID); listed {
		return raftconf.PeerOf(s)
	}
	if at := n.storage.peers[n.cfg.ID]; at != "" && len(conf.Servers) == 0 {
		return at // as it was let in
	}
	return n.cfg.AdvertisePeer
}

// callOthers asks each other member for nothing that matters: the handshake is
// what counts.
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
