package raftnode

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
)

// voteRemovals are the changes that remove or demote a voter.
var voteRemovals = map[string]func(*Node, context.Context, string) (MemberChange, error){
	"removal": (*Node).RemoveMember, "demotion": (*Node).DemoteMember,
}

// loseWrites drops the network writes for which lost returns true. Passing nil ends that.
func (s *sim) loseWrites(lost func(from, to string) bool) {
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	if s.net.OnWrite = nil; lost != nil {
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if lost(c.Local, c.Remote) {
				return memnet.Lost
			}
			return memnet.Delivered
		}
	}
}

// interruptChange starts one of voteRemovals. Once a leader has stored it, only the members in reached hear from that
// leader, until loseWrites is called again. It returns that leader after the given time, or "" if none has stored the change.
func (s *sim) interruptChange(change, id string, reached []string, after time.Duration) (leader string) {
	nodes, via := s.up(), s.leader()
	changing := func(n *Node) bool { return n.leads() != 0 && !raftconf.IsVoter(n.confs.Known().Newest, id) }
	s.loseWrites(func(from, to string) bool {
		return !slices.Contains(reached, to) && slices.ContainsFunc(nodes, func(n *Node) bool { return n.ID() == from && changing(n) })
	})
	ctx, cancel := within(via.cfg.Timing.RPC)
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		_, _ = voteRemovals[change](via, ctx, id)
	}()
	defer func() { cancel(); <-returned }()
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) { // virtual
		if i := slices.IndexFunc(nodes, changing); i >= 0 {
			time.Sleep(after) // virtual
			return nodes[i].ID()
		}
	}
	return ""
}

// Four voters become three, and the leader is lost. The others are a quorum of both configurations.
func TestSimQuorumElectsALeaderAfterAPartlyReplicatedVoterRemoval(t *testing.T) {
	for change := range voteRemovals {
		// A leader that is to be removed first transfers leadership, so any of the other three may then be the
		// leader that is lost.
		for _, leaves := range []string{"n1", "n4"} {
			for _, reached := range [][]string{nil, {leaves}, {"n3"}, {leaves, "n3"}, {leaves, "n2", "n3"}} {
				t.Run(fmt.Sprint(change, " of ", leaves, " reaches ", reached), func(t *testing.T) {
					runSim(t, 4, nil, func(s *sim) {
						s.makeLead(s.node("n1"))
						s.converge()
						lost := s.interruptChange(change, leaves, reached, 100*time.Millisecond)
						require.NotEmpty(s.t, lost)
						require.NotEqual(s.t, leaves, lost)
						s.crash(lost)
						s.loseWrites(nil)
						stays := s.node(without(without(s.ids, lost), leaves)[0])
						require.Nil(s.t, simPut(stays, "k", "v", 10*time.Second))

						_, err := voteRemovals[change](stays, s.t.Context(), leaves)
						require.NoError(s.t, err)
						time.Sleep(3 * time.Second) // virtual
						if n := s.node(leaves); change == "removal" {
							require.ErrorIs(s.t, n.Err(), ErrRemoved)
						} else {
							require.False(s.t, raftconf.IsVoter(n.configuration(), leaves))
							require.Empty(s.t, n.Ready(0))
						}
					})
				})
			}
		}
	}
}
