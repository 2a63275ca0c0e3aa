package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// limitLinks limits every member's link to rate bytes per second.
func (s *sim) limitLinks(rate int) {
	s.net.Mu.Lock()
	s.net.Window = 4 << 20
	s.net.Mu.Unlock()
	for _, id := range s.ids {
		s.net.Shape(id, memnet.Shape{Rate: rate})
	}
}

// A member that missed large writes catches up over a link on which they together take longer than a request's
// timeout.
func TestSimMemberCatchesUpOverASlowLink(t *testing.T) {
	const values, size, rate = 40, 256 << 10, 2 << 20
	runSim(t, 3, nil, func(s *sim) {
		s.limitLinks(rate)
		leader := s.leader()
		require.Greater(t, values*size, rate*int(leader.cfg.Timing.RPC/time.Second)*2, "the scenario")
		away := s.followers()[0].cfg.ID
		s.crash(away)
		for i := range values {
			require.Nil(t, simPut(leader, fmt.Sprint("k", i%4), strings.Repeat("x", size), time.Minute))
		}
		n := s.start(away)
		for since := time.Now(); n.Store().Index() < leader.Store().Index(); time.Sleep(10 * time.Millisecond) { // virtual
			require.Less(t, time.Since(since), time.Minute, "%d of %d entries", n.Store().Index(), leader.Store().Index())
		}
	})
}

// A single entry may take longer than a request's timeout.
func TestSimLargeEntryCommitsOverASlowLink(t *testing.T) {
	const size, rate = 4 << 20, 1 << 20
	runSim(t, 3, nil, func(s *sim) {
		s.limitLinks(rate)
		require.Nil(t, simPut(s.leader(), "k", strings.Repeat("x", size), time.Minute))
	})
}
