package raftnode

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// replay applies what ReadLog returns to an empty store.
func replay(t *testing.T, n *Node) *store.Store {
	t.Helper()
	s := store.New()
	next, err := n.ReadLog(1, func(e LogEntry) bool {
		require.Equal(t, s.Index()+1, e.Index)
		if !e.Command {
			s.Advance(e.Index)
			return true
		}
		require.False(t, e.At.IsZero(), "entry %d", e.Index)
		entry := &trivetpb.Entry{}
		require.NoError(t, entry.UnmarshalVT(e.Data))
		_, err := s.Apply(e.Index, entry)
		require.NoError(t, err)
		return true
	})
	require.NoError(t, err)
	require.Equal(t, s.Index()+1, next)
	return s
}

// Every member's log reproduces its state and has the leader's timestamps, until it is compacted.
func TestSimReadLogReproducesTheStateUntilCompaction(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 64 << 10 }, func(s *sim) {
		for i := range 20 {
			require.Nil(t, simPut(s.leader(), strconv.Itoa(i%5), "v", time.Second))
		}
		s.converge()
		for _, id := range s.ids {
			n := s.members[id].node
			require.Equal(t, n.Store().Stats(), replay(t, n).Stats(), id)
			next, err := n.ReadLog(3, func(LogEntry) bool { return false })
			require.NoError(t, err)
			require.EqualValues(t, 4, next)
			future := n.Store().Index() + 1
			next, err = n.ReadLog(future, nil)
			require.NoError(t, err)
			require.Equal(t, future, next)
		}

		waited := make(chan error, 1)
		leader := s.leader()
		next := leader.Store().Index() + 1
		go func() { waited <- leader.AwaitApplied(context.Background(), next) }()
		value := string(make([]byte, 4<<10))
		for i := range 100 {
			require.Nil(t, simPut(leader, strconv.Itoa(i%50), value, time.Second))
		}
		require.NoError(t, <-waited)
		time.Sleep(time.Second) // virtual: a snapshot is taken
		_, err := leader.ReadLog(1, func(LogEntry) bool { return true })
		require.ErrorIs(t, err, ErrLogGone)
	})
}
