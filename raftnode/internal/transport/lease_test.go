package transport

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

const testLease = 250 * time.Millisecond

// starvingTransport holds requests until a time, as a busy scheduler or a silent network would.
type starvingTransport struct {
	*raft.InmemTransport
	guard  leaseGuard
	until  atomic.Int64
	silent atomic.Bool
}

func (s *starvingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for ; time.Now().UnixNano() < s.until.Load(); time.Sleep(resendPause) { // virtual
		if s.silent.Load() {
			s.guard.ran(id)
		}
	}
	err := s.InmemTransport.AppendEntries(id, to, req, resp)
	s.guard.ended(id, err)
	return err
}

func (*starvingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// leadWithGuard starts three voters, of which only the first campaigns.
func leadWithGuard(t *testing.T) (*raft.Raft, *starvingTransport) {
	var conf raft.Configuration
	var all []*starvingTransport
	for _, id := range []string{"n1", "n2", "n3"} {
		address, inner := raft.NewInmemTransport(raft.ServerAddress(id))
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: address})
		for _, other := range all {
			inner.Connect(other.LocalAddr(), other.InmemTransport)
			other.Connect(address, inner)
		}
		all = append(all, &starvingTransport{InmemTransport: inner})
	}
	var rafts []*raft.Raft
	for i, tr := range all {
		c, stores := raft.DefaultConfig(), raft.NewInmemStore()
		c.LocalID, c.Logger = conf.Servers[i].ID, leaseLogger{hclog.NewNullLogger(), &tr.guard, testLease}
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = time.Hour, time.Hour, testLease
		if i == 0 {
			c.HeartbeatTimeout, c.ElectionTimeout = testLease, testLease
		}
		r, err := raft.NewRaft(c, &raft.MockFSM{}, stores, stores, raft.NewInmemSnapshotStore(), tr)
		require.NoError(t, err)
		require.NoError(t, r.BootstrapCluster(conf).Error())
		t.Cleanup(func() { require.NoError(t, r.Shutdown().Error()) })
		rafts = append(rafts, r)
	}
	time.Sleep(8 * testLease) // virtual
	require.Equal(t, raft.Leader, rafts[0].State())
	return rafts[0], all[0]
}

func TestLeaderKeepsItsLeaseWhileItsHeartbeatsWaitForACPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, tr := leadWithGuard(t)
		tr.until.Store(time.Now().Add(2 * testLease).UnixNano())
		for range 40 {
			time.Sleep(testLease / 10) // virtual
			require.Equal(t, raft.Leader, leader.State())
		}
	})
}

func TestLeaderStepsDownAtLeaseExpiryIfItsFollowersAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, tr := leadWithGuard(t)
		tr.silent.Store(true)
		tr.until.Store(time.Now().Add(2 * testLease).UnixNano())
		time.Sleep(testLease * 6 / 5) // virtual
		require.NotEqual(t, raft.Leader, leader.State())
		tr.until.Store(0)
	})
}

func TestLeaseGuardWaitsAtMostOnceForAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g leaseGuard
		waited := func() time.Duration {
			time.Sleep(testLease) // virtual
			began := time.Now()
			g.await(testLease)
			return time.Since(began)
		}
		g.ended("down", errors.New("connection refused"))
		require.Zero(t, waited())
		g.ended("removed", nil)
		require.InDelta(t, 2*testLease, waited(), float64(10*time.Millisecond))
		require.Zero(t, waited())
		g.ended("removed long ago", nil)
		time.Sleep(maxStarvedLeases * testLease) // virtual
		require.Zero(t, waited())
	})
}
