package raftnode

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/statecheck"
)

func TestSimAFollowerThatCannotReachTheLeaderIsNotReady(t *testing.T) {
	var blocked atomic.Value // the member that accepts connections, but cannot open any
	runSim(t, 3, func(c *Config) {
		id, dial := c.ID, c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if blocked.Load() == id {
				return nil, errors.New("no such host")
			}
			return dial(ctx, address)
		}
	}, func(s *sim) {
		s.leader()
		s.converge()
		id := s.followers()[0].ID()
		blocked.Store(id)
		s.crash(id)
		follower := s.start(id)
		for range 200 {
			require.NotEmpty(s.t, follower.Ready(0))
			time.Sleep(50 * time.Millisecond) // virtual
		}
		_, public := follower.Readiness(0)
		require.Equal(s.t, []string{"cannot reach the leader"}, public)
		cluster, err := s.leader().Cluster(s.t.Context())
		require.NoError(s.t, err)
		for _, m := range cluster.Members {
			if m.ID == id {
				require.Regexp(s.t, "^cannot reach the leader: .*no such host", m.Reason)
			} else {
				require.Empty(s.t, m.Reason)
			}
		}

		blocked.Store("")
		time.Sleep(5 * time.Second) // virtual
		require.Empty(s.t, follower.Ready(0))
	})
}

func TestSimAStrayHeartbeatDoesNotMakeAPartitionedMemberReady(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := []byte(s.leader().ID())
		s.converge()
		time.Sleep(5 * statecheck.Interval) // virtual
		follower := s.followers()[0]
		s.isolate(follower.ID())
		time.Sleep(10 * statecheck.Interval) // virtual
		handled := make(chan raft.RPCResponse, 1)
		follower.transport.Inject(&raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: leader, Addr: leader,
			Term: follower.raft.CurrentTerm(),
		}, handled)
		<-handled
		_, public := follower.Readiness(0)
		require.Equal(s.t, []string{"cannot reach the leader"}, public)
	})
}

func TestSimIsolatedMemberKnowsItsPeersAddresses(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.AdvertiseAPI = "http://" + c.ID }, func(s *sim) {
		s.writeFor(2*progressPollInterval + time.Second)
		leader := s.leader()
		s.isolate(leader.ID())
		status, err := leader.Cluster(s.t.Context())
		require.NoError(t, err)
		for _, m := range status.Members {
			require.Equal(t, "http://"+m.ID, m.API)
		}
	})
}

func TestSimAMemberThatJoinsAsAVoterIsNotReadyUntilItVotes(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.node("n1")
		s.makeLead(leader)
		s.addLatency(20*time.Millisecond, "n2")
		s.wipe("n3")
		ctx, cancel := within(time.Minute)
		defer cancel()
		_, err := leader.RemoveMember(ctx, "n3")
		require.NoError(s.t, err)
		n3 := s.join("n3", leader, false)
		for len(n3.Ready(0)) > 0 {
			require.NoError(s.t, ctx.Err())
			time.Sleep(time.Millisecond) // virtual
		}
		conf, _, _ := leader.confs.Now()
		server, _ := raftconf.ServerOf(conf, "n3")
		require.Equal(s.t, raft.Voter, server.Suffrage)
	})
}
