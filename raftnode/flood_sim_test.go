package raftnode

import (
	"context"
	"fmt"
	"testing"
	"time"

	"trivet/raftnode/internal/memnet"

	"github.com/stretchr/testify/require"
	"trivet/internal/testing/longtest"
)

// A restarted voter rejoins at once although all peer ports are flooded. So the next one can be killed, and no
// other member campaigns.
func TestSimRestartedVotersRejoinDuringAConnectionFlood(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, nil, func(s *sim) {
		l := s.leader()
		s.converge()
		term := l.leads()
		ctx, cancel := context.WithCancel(context.Background())
		var waits []func()
		for _, id := range s.ids {
			waits = append(waits, s.net.Flood(ctx, "stranger", memnet.Addr(id), 1000))
		}
		defer func() {
			cancel()
			for _, wait := range waits {
				wait()
			}
		}()
		for i := range 10 {
			voter := s.followers()[i%2].ID()
			s.crash(voter)
			require.Nil(t, simPut(l, "k", fmt.Sprint(i), time.Second))
			n := s.start(voter)
			value, err := simGet(n, "k", time.Second)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), value)
			require.Equal(t, term, l.leads())
		}
	})
}
