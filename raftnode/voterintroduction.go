package raftnode

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// introduceVoter signs an introduction (raftconf/introduction.go) for a replica in the committed configuration
// at index, and makes the replica store it. This precedes the promotion, so every voter has its introduction
// before a quorum can depend on it. It does nothing unless both members use TLS.
func (n *Node) introduceVoter(ctx context.Context, conf raft.Configuration, index uint64, id string) error {
	if n.cfg.PeerTLS == nil {
		return nil
	}
	// The replica may not have pinned its key yet, but each connection has passed Distrusts.
	server, _ := raftconf.ServerOf(conf, id)
	conns := n.port.Connections()
	at := slices.IndexFunc(conns, func(c peer.Conn) bool {
		return c.Met && !c.Incoming && c.ID == id && raftconf.MatchesIncarnation(server, c.Incarnation)
	})
	if at < 0 {
		return fmt.Errorf("member %s is not connected", id)
	}
	if conns[at].Key == "" {
		return nil // the replica does not use TLS yet, so there is no key to vouch for
	}
	next := &trivetpb.Introduction{Id: id, Incarnation: conns[at].Incarnation, Key: conns[at].Key, ConfigIndex: index}
	chain, err := raftconf.Introduce(n.ClusterID(), n.progressRecord.introductions(), next, n.cfg.PeerTLS.Certificate)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, max(n.cfg.DiskTimeout, n.cfg.Timing.RPC))
	defer cancel()
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{Introductions: chain}}})
	if err == nil && reply.GetMember().GetDiskStalled() {
		err = fmt.Errorf("member %s did not store its introduction", id)
	}
	return err
}

// storeIntroductions stores a chain of introductions that ends with this member's, unless the member already
// has a later chain. It returns false if the chain is for another incarnation, or if the record was not synced
// within Config.DiskTimeout.
func (n *Node) storeIntroductions(chain []*trivetpb.Introduction) bool {
	record, own := n.progressRecord, chain[len(chain)-1]
	if own.Incarnation != n.storage.Incarnation {
		return false
	}
	record.mu.Lock()
	if old := record.stored.Introductions; len(old) == 0 || old[len(old)-1].ConfigIndex <= own.ConfigIndex {
		record.stored.Introductions = chain
	}
	record.mu.Unlock()
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.DiskTimeout)
	defer cancel()
	return record.saveNow(ctx)
}

// introductions returns the chain of introductions that vouches for this member. The slice is never modified.
func (record *progressRecord) introductions() []*trivetpb.Introduction {
	record.mu.Lock()
	defer record.mu.Unlock()
	return record.stored.Introductions
}
