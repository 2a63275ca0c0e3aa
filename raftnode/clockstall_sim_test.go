package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A lease keeps its remaining time through a stall, and is not extended by it.
func TestSimLeaseDoesNotAgeWhileAllDisksStall(t *testing.T) {
	for _, stall := range []time.Duration{8 * time.Second, 15 * time.Second} {
		runSim(t, 3, func(*Config) {}, func(s *sim) {
			s.converge()
			leaseWithKey(s.t, s.leader(), 10*time.Second, "k")
			time.Sleep(3 * time.Second) // virtual
			s.stallAllDisks(stall)
			left := s.untilGone("k", func(time.Duration) {}).with
			require.Greater(s.t, left, 5400*time.Millisecond)
			require.Less(s.t, left, 7500*time.Millisecond)
		})
	}
}

func TestSimLeaseExpiresOnTimeWhileAllDisksAreSlow(t *testing.T) {
	const ttl, sync = 30 * time.Second, 2 * time.Second
	runSim(t, 3, func(*Config) {}, func(s *sim) {
		s.converge()
		leaseWithKey(s.t, s.leader(), ttl, "k")
		s.slow(sync, 0)
		defer s.slow(0, 0)
		lasted := s.untilGone("k", func(time.Duration) {}).since
		require.Greater(s.t, lasted, ttl)
		// Two commits are partly uncounted, and the Expire waits for the entry before it and for itself.
		require.LessOrEqual(s.t, lasted, ttl+3*sync)
	})
}
