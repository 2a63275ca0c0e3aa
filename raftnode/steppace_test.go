package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

func TestSimIndexBuildYieldsOnlyToOtherWrites(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		const keys = 30_000
		n := s.leader()
		time.Sleep(5 * time.Second) // virtual; the level rises
		for from := 0; from < keys; from += 1000 {
			commands := make([]*trivetpb.Command, 1000)
			for i := range commands {
				commands[i] = put(fmt.Sprint("d/", from+i), `{"a":""}`+strings.Repeat(" ", 330))
			}
			_, err := n.Propose(n.ctx, commands)
			require.NoError(t, err)
		}
		s.net.Mu.Lock()
		s.net.Latency = func() time.Duration { return time.Millisecond } // so that a paced build outlasts stepQuiet
		s.net.Mu.Unlock()
		// steps counts the entries of a build that competes with up to so many writes.
		steps := func(writes int) int {
			spec := &trivetpb.IndexSpec{Name: fmt.Sprint(writes), Prefix: []byte("d/"), Fields: []*trivetpb.IndexField{{Field: "/a"}}}
			first, written := n.store.Index(), 0
			simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}, time.Second)
			for start := time.Now(); n.store.Building(); time.Sleep(time.Millisecond) {
				require.Less(t, time.Since(start), time.Minute)
				if written < writes {
					simDo(t, n, put("other", ""), time.Second)
					written++
				}
			}
			return int(n.store.Index()-first) - written
		}
		idle, interrupted, busy := steps(0), steps(1), steps(keys)
		require.LessOrEqual(t, idle, keys/1000+1)
		require.Greater(t, busy, 4*idle)
		require.Less(t, interrupted, busy, "the build speeds up again")
	})
}
