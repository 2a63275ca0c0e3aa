package raftnode

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/raftconf"
)

// growAndWipe adds voters until they are a quorum, wipes all initial members, and returns the cluster ID.
func (s *sim) growAndWipe() string {
	for _, id := range s.ids[len(s.first):] {
		s.join(id, s.leader(), false)
		s.awaitRole(id, "voter")
	}
	s.converge()
	cluster := s.leader().ClusterID()
	for _, id := range s.first {
		s.wipe(id)
	}
	time.Sleep(time.Minute) // virtual: the others back off as far as they ever do
	return cluster
}

func TestSimWipedInitialMembersStopIfTheyFindTheirExistingCluster(t *testing.T) {
	longtest.Skip(t)
	for name, c := range map[string]struct {
		initial, restarted int
		join               bool
	}{
		"the only one, called by its peers": {1, 1, false},
		"the only one, asking":              {1, 1, true},
		"all of several, asking":            {2, 2, true},
		"one of several, asking":            {2, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			runSimWith(t, c.initial, c.initial+1, nil, func(s *sim) {
				cluster, found := s.growAndWipe(), map[string]string{}
				if c.join {
					found[cluster] = "somewhere"
					s.isolate(s.first...)
				}
				s.change = func(c *Config) { c.FindClusters = func(context.Context) map[string]string { return found } }
				for _, id := range s.first[:c.restarted] {
					s.start(id)
				}
				time.Sleep(10 * time.Second) // virtual
				for _, id := range s.first[:c.restarted] {
					require.ErrorIs(s.t, s.node(id).Err(), ErrFoundCluster)
					require.ErrorContains(s.t, s.node(id).Err(), cluster)
					require.Empty(s.t, s.node(id).ClusterID())
				}
			})
		})
	}
}

func TestSimDuplicateClustersReportEachOther(t *testing.T) {
	longtest.Skip(t)
	for name, change := range map[string]func(*Config){"plain": func(*Config) {}, "TLS": newTestCerts(t).forAll(nil)} {
		t.Run(name, func(t *testing.T) {
			runSimWith(t, 1, 2, change, func(s *sim) {
				cluster := s.growAndWipe()
				s.isolate("n1")
				s.change = func(c *Config) {
					change(c)
					c.onApplied, c.onLeading = nil, nil // it has a history of its own
				}
				duplicate := s.start("n1")
				require.Nil(s.t, simPut(duplicate, "k", "v", 5*time.Second))
				require.NotEqual(s.t, cluster, duplicate.ClusterID())
				require.True(s.t, SameOrigin(cluster, duplicate.ClusterID()))
				s.heal()
				time.Sleep(time.Minute) // virtual
				require.Contains(s.t, duplicate.Status().Twins, cluster)
				require.Contains(s.t, s.node("n2").Status().Twins, duplicate.ClusterID())
				require.True(s.t, s.node("n3").Stats().SplitBrain)
				s.crash("n1")
				time.Sleep(2 * duplicateRetention) // virtual
				require.Empty(s.t, s.node("n2").Status().Twins)
				s.converge()
			})
		})
	}
}

func TestOriginOfAClusterNeverChanges(t *testing.T) {
	origin := raftconf.OriginOf(addresses([]Peer{{"n2", "127.0.0.1:7172"}, {"n1", "127.0.0.1:7171"}}), "")
	require.Equal(t, "8e86d9936b0ac069", origin)
}

// A recovered cluster has the same origin, and its configuration has the index of the initial one.
func TestSimWipedInitialMemberStopsIfItFindsARecoveredCluster(t *testing.T) {
	runSim(t, 3, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		s.converge()
		wiped, survivor := s.node("n1").cfg.DataDir, s.node("n3").cfg.DataDir
		for _, id := range s.ids {
			s.crash(id)
		}
		_, err := Recover(survivor, s.peers()[2:], testLog(s.t), func(Recovery) error { return nil })
		require.NoError(s.t, err)
		s.start("n3")
		require.NoError(s.t, os.RemoveAll(wiped))
		n := s.start("n1")
		time.Sleep(10 * time.Second) // virtual
		require.ErrorIs(s.t, n.Err(), ErrFoundCluster)
	})
}
