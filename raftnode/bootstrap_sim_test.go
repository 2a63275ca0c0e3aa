package raftnode

import (
	"strings"
	"testing"
	"time"

	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/raftstore"

	"github.com/stretchr/testify/require"
	"trivet/internal/testing/longtest"
)

// A cluster bootstraps only once all initial members have met.
func TestSimBootstrapWaitsForAllInitialMembers(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for _, id := range s.ids { // with new directories, one at a time
			s.wipe(id)
		}
		s.start("n1")
		s.start("n2")
		time.Sleep(10 * time.Second) // virtual
		for _, n := range s.up() {
			require.Zero(t, n.raft.CurrentTerm(), "nobody stands for election")
			require.Contains(t, strings.Join(n.Ready(0), "; "), "missing: n3")
			require.Equal(t, "follower", n.Status().Role)
			require.NotNil(t, simPut(n, "k", "v", time.Second))
		}
		start := time.Now()
		s.start("n3")
		s.leader()
		require.Less(t, time.Since(start), 2*time.Second) // virtual
		s.converge()
		// After the bootstrap, any minority may be down.
		s.crash("n3")
		require.Nil(t, simPut(s.leader(), "k", "v", 5*time.Second))
		s.start("n3")
		s.converge()
	})
}

// Two of three members that lost their directories do not bootstrap a new cluster, whether the third, which has
// the data, is down or back.
func TestSimWipedMajorityDoesNotBootstrapAgain(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		require.Nil(t, simPut(s.leader(), "k", "v", time.Second))
		s.converge()
		for _, id := range s.ids {
			s.crash(id)
		}
		for _, id := range []string{"n2", "n3"} {
			s.wipe(id)
			s.start(id)
		}
		time.Sleep(10 * time.Second) // virtual
		for _, n := range s.up() {
			require.Nil(t, n.proposer.Leading())
			require.Zero(t, n.raft.CurrentTerm())
		}
		s.start("n1")
		for _, id := range []string{"n2", "n3"} {
			require.ErrorIs(t, s.awaitFailure(s.node(id)), errDataDirRejected)
			s.crash(id)
		}
		require.Nil(t, s.node("n1").Err())
	})
}

// Initial members can crash at any point of their agreement, and resume it.
func TestSimBootstrapSurvivesCrashes(t *testing.T) {
	longtest.Skip(t)
	for seed := range int64(20) {
		runSim(t, 3, nil, func(s *sim) {
			for _, id := range s.ids {
				s.wipe(id)
			}
			rnd := newRandom(seed)
			for range 10 {
				for _, id := range s.ids {
					if s.node(id) == nil {
						s.start(id)
					}
				}
				time.Sleep(time.Duration(rnd.Intn(2000)) * time.Microsecond) // virtual
				s.crash(s.ids[rnd.Intn(3)])
				s.crash(s.ids[rnd.Intn(3)])
			}
			for _, id := range s.ids {
				if s.node(id) == nil {
					s.start(id)
				}
			}
			s.leader()
			s.converge()
		})
	}
}

// Losing a data directory before the bootstrap is harmless.
func TestSimWipeBeforeBootstrapIsHarmless(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for _, id := range s.ids {
			s.wipe(id)
		}
		s.start("n1")
		s.start("n2")
		time.Sleep(time.Second) // virtual
		s.wipe("n2")
		s.start("n2")
		time.Sleep(time.Second) // virtual
		s.start("n3")
		s.leader()
		s.converge()
	})
}

// The term and the first log entry of a new cluster are written separately. A crash may happen in
// between.
func TestSimBootstrapResumesAfterACrashBetweenSavingTermAndFirstEntry(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for _, id := range s.ids {
			s.wipe(id)
		}
		disk := s.members["n3"].disk
		disk.boot, disk.formed, disk.incarnations = true, true, map[string]string{}
		for _, id := range s.ids {
			disk.incarnations[id] = s.members[id].disk.incarnation
		}
		disk.cluster = raftconf.BootstrapID(raftconf.OriginOf(addresses(s.peers()), ""), disk.incarnations)
		stable, err := raftstore.NewStable(disk, "simulated stable store", nil)
		require.NoError(t, err)
		require.NoError(t, stable.Claim("n3", true))
		require.NoError(t, stable.SetUint64(raftstore.KeyTerm, 1))
		for _, id := range s.ids {
			s.start(id)
		}
		s.leader()
		s.converge()
	})
}

// An initial member whose peers belong to an existing cluster stops, and does not disturb that cluster.
func TestSimInitialMemberStopsIfItsPeersAreAnotherCluster(t *testing.T) {
	other := false
	change := func(c *Config) {
		if other {
			c.storage.Cluster = "another"
		}
	}
	runSimWith(t, 3, 0, change, func(s *sim) {
		s.leader()
		s.converge()
		s.wipe("n3")
		before := s.leader()
		other = true
		err := s.awaitFailure(s.start("n3"))
		require.ErrorIs(t, err, errOtherCluster)
		require.ErrorContains(t, err, "belongs to cluster "+before.ClusterID()+", not another")
		s.crash("n3")
		require.Nil(t, simPut(before, "k", "v", time.Second))
		require.Equal(t, before, s.leader())
		for _, n := range s.up() {
			require.NoError(t, n.Err())
		}
	})
}
