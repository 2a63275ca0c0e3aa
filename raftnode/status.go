package raftnode

import (
	"context"
	"errors"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// Status describes one member.
type Status struct {
	Node, Cluster string
	Role          string // leader, follower, candidate or replica
	Leader        string // the leader's ID; empty if unknown
	Term          uint64
	CommitIndex   uint64
	AppliedIndex  uint64
	StateHash     uint64 // hash of the state at AppliedIndex
	Version       string
	Uptime        time.Duration
	Failed        string // why the member took itself out of service, if it did
	// Twins describes other running clusters with the same initial members; empty if none is known.
	Twins string
	// HoldLevel is the level at which Config.HoldLevel holds back an upgrade, or 0 if it does not.
	HoldLevel uint64
}

// Status returns this member's status without contacting its peers.
func (n *Node) Status() Status {
	s := n.store.Stats()
	st := Status{
		Node:         n.cfg.ID,
		Cluster:      n.ClusterID(),
		Role:         n.role(),
		Leader:       n.leaderID(),
		Term:         n.raft.CurrentTerm(),
		CommitIndex:  n.raft.CommitIndex(),
		AppliedIndex: s.Index,
		StateHash:    s.Hash,
		Version:      n.cfg.Version,
		Uptime:       time.Since(n.started),
		Twins:        n.describeDuplicates(),
	}
	if err := n.Err(); err != nil {
		st.Failed = err.Error()
	}
	if max(n.store.Level(), n.automaticLevel()) < n.store.KnownLevel() {
		st.HoldLevel = n.automaticLevel()
	}
	return st
}

func (n *Node) role() string {
	switch n.raft.State() {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	}
	conf := n.configuration()
	if s, ok := raftconf.ServerOf(conf, n.cfg.ID); ok && s.Suffrage == raft.Voter || n.forming() {
		return "follower"
	}
	return "replica"
}

// Member describes a member as seen by the one that was queried.
type Member struct {
	ID, API, Peer string
	Role          string // voter or replica
	Leader        bool
	Healthy       bool // the member responded and has not failed
	AppliedIndex  uint64
	Lag           uint64 // entries committed at the queried member that the described member has not applied
	// LastContact is the time since the last contact with the member. It is 0 for the queried member itself,
	// and negative for another that has not responded to a status request since the queried member started.
	// API, Etcd and Version come from the member's latest status response.
	LastContact time.Duration
	Version     string
	// Etcd is the URL of the member's etcd API; empty if it serves none.
	Etcd string
	// Resources is zero if the member did not report any.
	Resources Resources
	// Reason is why the member cannot serve requests or did not respond; empty if it is ready.
	Reason string
}

// ClusterStatus describes all members of the cluster.
type ClusterStatus struct {
	Cluster, Leader string
	Term            uint64
	Members         []Member // sorted by ID
}

// memberTimeout limits a status request or a similar short probe of another member.
const memberTimeout = 500 * time.Millisecond

// Cluster queries all members concurrently. Those that time out are listed as unhealthy. The error
// is a *trivetpb.Problem.
func (n *Node) Cluster(ctx context.Context) (ClusterStatus, error) {
	// A removed member still lists the cluster's members, because its clients may know no other member.
	removed := errors.Is(n.Err(), ErrRemoved)
	if err := n.stopped(); err != nil && !removed {
		return ClusterStatus{}, err
	}
	servers := n.configuration().Servers
	if len(servers) == 0 {
		for id, at := range n.storage.Peers { // as of the bootstrap or join
			servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(at)})
		}
	}
	cs := ClusterStatus{
		Cluster: n.ClusterID(),
		Leader:  n.leaderID(),
		Term:    n.raft.CurrentTerm(),
		Members: make([]Member, len(servers)),
	}
	commit := n.raft.CommitIndex()
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	if removed {
		cs.Leader = ""
		cancel()
	}
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() {
			id := string(s.ID)
			m := Member{ID: id, Peer: raftconf.PeerOf(s), Role: "voter", Leader: id == cs.Leader}
			if s.Suffrage != raft.Voter {
				m.Role = "replica"
			}
			var r *trivetpb.MemberReply
			if id == n.cfg.ID {
				r = n.serveMember(nil)
			} else if reply, err := n.peers.Call(ctx, id, &trivetpb.PeerRequest{
				Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{}},
			}); err == nil {
				r = reply.GetMember()
				n.contacts.heard(id, r)
			} else {
				m.Reason = n.cfg.ID + " cannot reach " + err.Error()
			}
			var told contact
			m.LastContact, told = n.lastHeard(id)
			m.API, m.Etcd, m.Version = told.api, told.etcd, told.version
			if r != nil {
				m.Healthy = r.Failed == ""
				m.Reason = strings.Join(r.NotReady, "; ")
				m.AppliedIndex = r.AppliedIndex
				m.Resources = resourcesOf(r.Resources)
				m.Lag = commit - min(commit, r.AppliedIndex)
			}
			cs.Members[i] = m
		})
	}
	wg.Wait()
	sort.Slice(cs.Members, func(i, j int) bool { return cs.Members[i].ID < cs.Members[j].ID })
	return cs, nil
}

// serveMember returns this member's status for a peer. req may be nil.
func (n *Node) serveMember(req *trivetpb.MemberRequest) *trivetpb.MemberReply {
	s := n.store.Stats()
	r := &trivetpb.MemberReply{
		Api:            n.cfg.AdvertiseAPI,
		Etcd:           n.cfg.AdvertiseEtcd,
		Version:        n.cfg.Version,
		Term:           n.raft.CurrentTerm(),
		LastIndex:      n.raft.LastIndex(),
		AppliedIndex:   s.Index,
		StateHash:      s.Hash,
		Leader:         n.leaderID(),
		NotReady:       n.Ready(0),
		Resigned:       n.leaving() || n.capacity.DroppedOut() != "",
		Level:          n.automaticLevel(),
		SupportedLevel: n.store.KnownLevel(),
		Progress:       n.progress(),
		Resources:      n.resources(),
	}
	r.LostElection = r.Leader != "" && n.raft.State() == raft.Candidate
	if err := n.Err(); err != nil {
		r.Failed = err.Error()
	}
	if source := n.activity.Load(); source != nil && req.GetActivity() {
		r.Activity = (*source)(req.ActivityAfter)
	}
	if req.GetConfiguration() {
		k := n.confs.Known()
		r.Configuration, r.ConfigIndex = raft.EncodeConfiguration(k.Newest), k.NewestIndex
	}
	return r
}
