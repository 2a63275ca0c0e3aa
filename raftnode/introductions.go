package raftnode

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// introductions caches a configuration that peers have reported and this member's log may lack. It is used only
// to authenticate callers that this member does not know yet (secure.go).
type introductions struct {
	wanted chan struct{} // requests a round of queries; capacity 1

	mu sync.Mutex
	// conf is the latest configuration reported by a pinned member, and index is its log index.
	conf  raft.Configuration
	index uint64
}

// introductionPause is the minimum time between two rounds of queries, however many unknown peers call.
const introductionPause = 50 * time.Millisecond

// pinnedKeys returns the members' pinned keys by ID, for MemberChange.Keys. It returns nil if any voter is not
// pinned, because that voter may be the only member that can introduce a caller.
func pinnedKeys(members []*trivetpb.ConfiguredMember) (keys map[string]string) {
	for _, m := range members {
		if m.Key == "" && m.Voter {
			return nil
		} else if m.Key != "" {
			if keys == nil {
				keys = map[string]string{}
			}
			keys[m.Id] = m.Key
		}
	}
	return keys
}

// trustedConfigurations returns the configurations against which peers' keys are checked. Until a new member's
// log has reached its admission, they are built from its join response if that included keys, and then have
// neither incarnations nor roles.
func (n *Node) trustedConfigurations() raftconf.Known {
	k, s := n.confs.Known(), n.storage
	if k.NewestIndex > 0 || len(s.Keys) == 0 {
		return k
	}
	var conf raft.Configuration
	for id, address := range s.Peers {
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Suffrage: raft.Nonvoter, Address: raftconf.ServerAddress(address, "unknown", s.Keys[id])})
	}
	// The index is one below the admission's, so that an unlisted caller needs an introduction even if it
	// claims the admission's entry.
	return raftconf.Known{Newest: conf, NewestIndex: s.JoinedAt - 1, Certain: conf, Index: s.JoinedAt - 1}
}

// checkIntroduction checks a caller that claims membership by a configuration unknown to this member. It
// returns "" to accept the caller. Otherwise it starts a query of the peers, and returns a refusal that the
// caller will retry.
func (n *Node) checkIntroduction(k raftconf.Known, c peer.Conn) string {
	if !n.pinnedVoters(k) {
		return "" // a new cluster or member can rely only on the CA
	}
	n.introduce.mu.Lock()
	conf, index := n.introduce.conf, n.introduce.index
	n.introduce.mu.Unlock()
	if s, listed := raftconf.ServerOf(conf, c.ID); listed && index > k.Index && raftconf.MatchesIncarnation(s, c.Incarnation) {
		if pin := raftconf.PinOf(s); pin == "" || pin == c.Key {
			return ""
		}
	}
	select {
	case n.introduce.wanted <- struct{}{}:
	default:
	}
	return fmt.Sprintf("member %s does not know member %s yet and is checking with its peers; will retry", n.cfg.ID, c.ID)
}

// pinnedVoters reports whether this member has a configuration in which all other voters are pinned. Until
// then, the only members that could introduce a caller may be unpinned ones.
func (n *Node) pinnedVoters(k raftconf.Known) bool {
	for _, s := range k.Newest.Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != n.cfg.ID && raftconf.PinOf(s) == "" {
			return false
		}
	}
	return len(k.Newest.Servers) > 0
}

// introducers lists the other members that are trusted to introduce a caller: those with pinned keys.
func (n *Node) introducers(k raftconf.Known) (ids []string) {
	for _, s := range k.Newest.Servers {
		if string(s.ID) != n.cfg.ID && raftconf.PinOf(s) != "" {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// askForIntroductions fetches the peers' configurations on request, until the member stops.
func (n *Node) askForIntroductions() {
	for {
		select {
		case <-n.introduce.wanted:
		case <-n.ctx.Done():
			return
		}
		ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
		var wg sync.WaitGroup
		for _, id := range n.introducers(n.trustedConfigurations()) {
			wg.Go(func() { n.askForIntroduction(ctx, id) })
		}
		wg.Wait()
		cancel()
		select {
		case <-time.After(introductionPause):
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *Node) askForIntroduction(ctx context.Context, id string) {
	reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{Configuration: true}},
	})
	if err != nil {
		return
	}
	r := reply.GetMember()
	if len(r.GetConfiguration()) == 0 {
		return
	}
	conf, err := decodeConfiguration(r.GetConfiguration())
	if err != nil {
		n.log.Warn("a peer's configuration cannot be read", "peer", id, "error", err)
		return
	}
	n.introduce.mu.Lock()
	defer n.introduce.mu.Unlock()
	if r.ConfigIndex > n.introduce.index {
		n.introduce.conf, n.introduce.index = conf, r.ConfigIndex
	}
}

// decodeConfiguration is raft.DecodeConfiguration, but returns an error instead of panicking.
func decodeConfiguration(b []byte) (conf raft.Configuration, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}
