package raftnode

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
)

// The sender's close waits behind the packets that are lost, so the receiver's end stays open.
func TestSimMemberWhoseLargePacketsAreLostCanStillOpenNewConnections(t *testing.T) {
	longtest.Skip(t)
	skipUnderTLS(t)
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		n := s.followers()[0]
		s.net.Shape(n.ID(), memnet.Shape{MTU: 1400})
		s.still(func() { // one voter cannot depose a leader
			for range 40 {
				require.NotNil(s.t, simPut(n, "large", newRandom(1).noise(2000), 2*time.Second))
				require.Empty(s.t, n.port.Refusals())
			}
		})
		require.Nil(s.t, simPut(n, "small", "v", 10*time.Second))
	})
}

// No large entry reaches the log, so the leader's own traffic is unaffected.
func TestSimLeaderThatCannotReceiveLargeRequestsIsReplaced(t *testing.T) {
	withAndWithoutTLS(t, func(s *sim) {
		s.converge()
		time.Sleep(3 * time.Second) // virtual
		s.net.Shape(s.leader().ID(), memnet.Shape{MTU: 1400})
		require.Nil(s.t, simPut(s.followers()[0], "large", newRandom(1).noise(2000), 30*time.Second))
	})
}

// A TLS handshake needs large packets, so the restarted voter never hears of the leader.
func TestSimLeaderThatNobodyCanDialIsReplaced(t *testing.T) {
	runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
		s.converge()
		time.Sleep(3 * time.Second) // virtual
		leader, other, restarted := s.leader().ID(), s.followers()[0], s.followers()[1].ID()
		s.crash(restarted)
		s.net.Shape(leader, memnet.Shape{MTU: 1400})
		s.start(restarted)
		require.Nil(s.t, simPut(other, "large", newRandom(1).noise(2000), 30*time.Second))
	})
}

// Every follower's requests time out behind its large writes, and its probes do not.
func TestSimSlowRequestsDoNotDeposeTheLeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		s.limitLinks(200 << 10)
		s.still(func() {
			var writes sync.WaitGroup
			defer writes.Wait()
			for _, n := range s.followers() {
				writes.Go(func() { assert.Nil(s.t, simPut(n, n.ID(), newRandom(1).noise(1<<20), time.Minute)) })
			}
		})
	})
}

func TestSimNoElectionIfAllLinksLoseLargePackets(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		for _, id := range s.ids {
			s.net.Shape(id, memnet.Shape{MTU: 1400})
		}
		s.still(func() {
			require.NotNil(s.t, simPut(s.followers()[0], "large", newRandom(1).noise(2000), 20*time.Second))
			time.Sleep(10 * time.Second) // virtual
			s.converge()
		})
	})
}

// Established connections outlive an outage of DNS, and a probe needs a new one.
func TestSimLeaderIsNotDeposedDuringAClusterWideDNSOutage(t *testing.T) {
	var noDNS atomic.Bool
	runSim(t, 3, func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if noDNS.Load() {
				return nil, errors.New("no such host")
			}
			return dial(ctx, address)
		}
	}, func(s *sim) {
		s.converge()
		s.writeFor(3 * time.Second)
		noDNS.Store(true)
		for _, n := range s.followers() {
			n.failover.SuspectLink()
		}
		s.still(func() { s.writeFor(20 * time.Second) })
	})
}

// The oldest streams of a member are those that work.
func TestSimEvictingAbandonedStreamsKeepsThoseInUse(t *testing.T) {
	skipUnderTLS(t)
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		s.writeFor(3 * time.Second)
		leader, n := s.leader(), s.followers()[0]
		s.net.Shape(n.ID(), memnet.Shape{MTU: 1400})
		health := func() error {
			ctx, cancel := within(time.Second)
			defer cancel()
			_, err := n.peers.Call(ctx, leader.ID(), &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Health{Health: &trivetpb.HealthRequest{}}})
			return err
		}
		s.delayLinks(func(_, _ string) time.Duration { return 10 * time.Millisecond })
		for began := time.Now(); time.Since(began) < time.Minute; {
			n.failover.SuspectLink()
			require.NoError(s.t, health(), "after %v", time.Since(began))
		}
	})
}
