package raftnode

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSimUnloadableSnapshotDoesNotReplaceThePreviousOne(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 8 << 10 }, func(s *sim) {
		fill := func() {
			for range 30 {
				require.Nil(s.t, simPut(s.leader(), "filler", strings.Repeat("x", 1000), 5*time.Second))
			}
			s.converge()
			time.Sleep(time.Second)
		}
		// flip changes a value without its hash, as a bug in the state machine might.
		flip := func(n *Node) {
			synctest.Wait()
			item, _, _ := n.store.Get([]byte("k"))
			item.Value[0] ^= 1
		}
		snapshotEnd := func(n *Node) uint64 { index, _ := n.logs.SnapshotEnd(); return index }

		require.Nil(s.t, simPut(s.leader(), "k", "v", 5*time.Second))
		fill()
		kept := map[string]uint64{}
		for _, n := range s.up() {
			require.Zero(s.t, n.Stats().SnapshotFailures)
			kept[n.ID()] = snapshotEnd(n)
			require.NotZero(s.t, kept[n.ID()])
			flip(n)
		}
		fill()
		for _, n := range s.up() {
			require.True(s.t, n.Stats().SnapshotUnloadable)
			require.Equal(s.t, kept[n.ID()], snapshotEnd(n))
		}

		restarted := s.followers()[0].ID()
		s.crash(restarted)
		for _, n := range s.up() {
			flip(n)
		}
		value, err := simGet(s.start(restarted), "k", 10*time.Second)
		require.NoError(s.t, err)
		require.Equal(s.t, "v", value)

		require.Nil(s.t, simPut(s.leader(), "small", "", 5*time.Second))
		time.Sleep(61 * time.Second)
		for _, n := range s.up() {
			require.False(s.t, n.Stats().SnapshotUnloadable)
			require.Greater(s.t, snapshotEnd(n), kept[n.ID()])
		}
	})
}
