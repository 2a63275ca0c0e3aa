package raftnode

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// synctest fails the test if a goroutine still waits for the change after Close.
func TestSimUnappliedMemberChangeLeaksNoGoroutine(t *testing.T) {
	var stopApplying atomic.Bool
	configure := func(c *Config) {
		c.onEntry = func(uint64, *trivetpb.Entry) {
			if stopApplying.Load() {
				runtime.Goexit()
			}
		}
	}
	runSim(t, 1, configure, func(s *sim) {
		s.converge()
		n := s.leader()
		stopApplying.Store(true)
		require.NotNil(s.t, simPut(n, "k", "v", 10*time.Millisecond))
		ctx, cancel := within(time.Second)
		defer cancel()
		_, err := n.AddMember(ctx, NewMember{ID: "n2", Peer: "n2:1", Replica: true})
		require.True(s.t, problemOf(s.t, err).Unknown)
		require.Len(s.t, n.configuration().Servers, 2)
	})
}
