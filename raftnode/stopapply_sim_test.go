package raftnode

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// While raft shuts down, it drops batches at random, so applying a later one would skip committed entries.
func TestSimStoppingMemberAppliesNoFurtherBatch(t *testing.T) {
	for range 12 { // raft's choice between a queued batch and its shutdown is random too
		var slow, stopped atomic.Pointer[string]
		var afterStop atomic.Int32
		var release chan struct{}
		holdApplies := func(c *Config) {
			c.onApplied = func(uint64, uint64) {
				if id := stopped.Load(); id != nil && *id == c.ID {
					afterStop.Add(1)
				} else if id := slow.Load(); id != nil && *id == c.ID {
					<-release
				}
			}
		}
		runSim(t, 3, holdApplies, func(s *sim) {
			release = make(chan struct{}) // only a channel of the bubble lets its time advance
			s.converge()
			time.Sleep(time.Second)
			id := s.followers()[0].ID()
			slow.Store(&id)
			for range 3 { // each write reaches the follower as a batch of its own
				require.Nil(t, s.add(s.leader()).Problem)
				time.Sleep(100 * time.Millisecond)
			}
			stopped.Store(&id)
			var stopping sync.WaitGroup
			stopping.Go(func() { s.crash(id) })
			synctest.Wait()
			close(release)
			stopping.Wait()
			require.Zero(t, afterStop.Load())
		})
	}
}
