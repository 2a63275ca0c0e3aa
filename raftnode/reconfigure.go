package raftnode

import (
	"fmt"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// committedConfiguration handles a configuration that was applied or restored from a snapshot. through is the
// last index that the state covers: that of the configuration entry, or the end of the snapshot. The state
// machine calls it in log order.
func (n *Node) committedConfiguration(index uint64, conf raft.Configuration, through uint64) {
	if !n.confs.Commit(index, conf, through) {
		return
	}
	conf, _, _ = n.confs.Now() // empty before this member's admission
	self, listed := raftconf.ServerOf(conf, n.cfg.ID)
	listed = listed && raftconf.MatchesIncarnation(self, n.storage.Incarnation)
	if n.storage.AwaitsConfiguration.Load() && listed {
		if err := n.storage.SetReady(); err != nil {
			n.fail(fmt.Errorf("marking the data directory as initialized: %w", err))
			return
		}
		n.storage.AwaitsConfiguration.Store(false)
	}
	if listed && self.Suffrage == raft.Voter {
		n.recordPromotion()
	}
	n.requireTLSOncePinned(conf)
	n.reconfigured()
	if n.running() {
		n.changed()
	}
}

// reconfigured closes the connections that are no longer allowed after a configuration was added or truncated.
// The log store calls it before raft uses the new configuration.
func (n *Node) reconfigured() {
	if !n.running() {
		return // there are no connections yet
	}
	n.gateCampaigns()
	n.port.CloseUnauthorized()
}

// mayTakeVote reports whether a configuration entry may be uncommitted and would remove or demote the voter id.
// Only the latest configuration can be uncommitted. It implements transport.Transport.MayTakeVote.
func (n *Node) mayTakeVote(l *raft.Log, id string) bool {
	k := n.confs.Known()
	return l.Index > max(k.Index, n.raft.CommitIndex()) && raftconf.IsVoter(k.Certain, id) && !raftconf.IsVoter(raft.DecodeConfiguration(l.Data), id)
}

// StillAuthorized reports whether the current configuration allows a connection.
func (n peerAdmission) StillAuthorized(c peer.Conn) bool {
	if n.refusesPeers() || n.Distrusts(c) != "" {
		return false
	}
	k := n.confs.Known()
	if c.Incoming {
		return k.Admits(c.ID, c.Incarnation, c.Claim)
	}
	return (k.NewestIndex == 0 || raftconf.HasServer(k.Newest, c.ID) || raftconf.HasServer(k.Certain, c.ID)) && k.Counts(c.ID, c.Incarnation)
}
