package raftnode

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

func (s *sim) isIn(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members[id].in
}

// removeForGood retries a member's removal until it succeeds, and wipes its disk.
func (s *sim) removeForGood(id string) {
	s.t.Helper()
	refusals := map[string]error{}
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
		for _, other := range s.in() {
			n := s.node(other)
			if n == nil || other == id {
				continue
			}
			ctx, cancel := within(5 * time.Second)
			_, err := n.RemoveMember(ctx, id)
			cancel()
			if err == nil {
				s.mu.Lock()
				s.members[id].in = false
				s.mu.Unlock()
				s.wipe(id)
				return
			}
			refusals[other] = err
			if p, ok := errors.AsType[*trivetpb.Problem](err); ok && p.Code == trivetpb.Code_MEMBER_CONFLICT { // it may be the only voter
				ctx, cancel := within(5 * time.Second)
				_, _ = n.PromoteMember(ctx, other) // on failure, the next iteration retries
				cancel()
			}
		}
		time.Sleep(100 * time.Millisecond) // virtual
	}
	s.t.Fatalf("%s cannot be removed: %v", id, refusals)
}

// settleAll waits until the members that run are those of the configuration.
func (s *sim) settleAll() {
	s.t.Helper()
	for range 10_000 {
		conf, _, _ := s.leader().confs.Now()
		if len(conf.Servers) == len(s.up()) {
			return
		}
		for _, srv := range conf.Servers { // admitted without the simulation knowing
			if !s.isIn(string(srv.ID)) {
				s.removeForGood(string(srv.ID))
			}
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	s.t.Error("the configuration is not that of those who run")
}

// requireOneConfiguration fails unless raft eventually uses the leader's configuration on every member. It must
// wait, because a new member may request its promotion at any moment. Waiting cannot hide a forgotten
// configuration.
func (s *sim) requireOneConfiguration() {
	s.t.Helper()
	for _, n := range s.up() {
		want, got := s.leader().configuration(), n.configuration()
		for i := 0; !slices.Equal(want.Servers, got.Servers) && i < 1000; i++ {
			time.Sleep(time.Millisecond) // virtual
			want, got = s.leader().configuration(), n.configuration()
		}
		require.Equal(s.t, want, got, "what raft goes by at %s", n.ID())
	}
}

// join adds the member of a machine with an empty disk through another member, and starts it.
func (s *sim) join(id string, via *Node, replica bool) *Node {
	s.t.Helper()
	m := s.members[id]
	ctx, cancel := within(20 * time.Second)
	defer cancel()
	require.NoError(s.t, s.letIn(ctx, id, via, replica))
	s.mu.Lock()
	m.in = true
	s.mu.Unlock()
	return s.start(id)
}

// letIn requests a member's admission, as it does itself before it starts.
func (s *sim) letIn(ctx context.Context, id string, via *Node, replica bool) error {
	m := s.members[id]
	member := NewMember{ID: id, Peer: m.at, Replica: true, Incarnation: m.disk.incarnation}
	if s.keyOf != nil {
		member.Key = s.keyOf(id)
	}
	c, err := via.AddMember(ctx, member)
	if err != nil {
		return err
	}
	joined := &Joined{Cluster: via.ClusterID(), Index: c.Index, Keys: c.Keys}
	for _, other := range c.Members {
		joined.Members = append(joined.Members, Peer{ID: other.ID, Addr: other.Peer})
	}
	m.disk.Mu.Lock()
	m.disk.joined, m.disk.becomesVoter = joined, !replica
	m.disk.Mu.Unlock()
	return nil
}

// wipe replaces a member's machine with an empty one.
func (s *sim) wipe(id string) {
	s.crash(id)
	s.members[id].disk = newSimDisk()
}

// awaitRole waits until all members that run have applied a configuration in
// which a member has a role; "" for none.
func (s *sim) awaitRole(id, role string) {
	s.t.Helper()
	for range 10_000 {
		ok := true
		for _, n := range s.up() {
			conf, _, _ := n.confs.Now()
			if n.Err() == nil && roleIn(conf, id) != role {
				ok = false
			}
		}
		if ok {
			return
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	for _, n := range s.up() {
		conf, index, _ := n.confs.Now()
		s.t.Log(n.ID(), index, conf, n.Err())
	}
	s.t.Fatalf("%s is no %s in 50 seconds", id, role)
}

func roleIn(conf raft.Configuration, id string) string {
	s, ok := raftconf.ServerOf(conf, id)
	switch {
	case !ok:
		return ""
	case s.Suffrage == raft.Voter:
		return "voter"
	}
	return "replica"
}

// awaitFailure waits until a member has taken itself out of service.
func (s *sim) awaitFailure(n *Node) error {
	s.t.Helper()
	select {
	case <-n.Failed():
		return n.Err()
	case <-time.After(30 * time.Second): // virtual
		s.t.Fatalf("%s goes on", n.ID())
		return nil
	}
}

func problemOf(t *testing.T, err error) *trivetpb.Problem {
	t.Helper()
	var p *trivetpb.Problem
	require.ErrorAs(t, err, &p)
	return p
}
