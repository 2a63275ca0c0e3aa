package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/readreport"
	"trivet/store"
)

func TestSimReadsOnAnyMemberDelayEvictionOnAll(t *testing.T) {
	const capacity = 20
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.awaitLevel(leader, store.Level)
		propose := func(c *trivetpb.Command) {
			results, err := leader.Propose(s.t.Context(), []*trivetpb.Command{c})
			require.NoError(s.t, err)
			require.Nil(s.t, results[0].Problem)
		}
		put := func(name any) {
			op := &trivetpb.PutOp{Key: fmt.Append(nil, "cache/", name), Value: make([]byte, 500), Evictable: true}
			propose(wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), op)))
		}
		readAll := func() {
			for _, n := range s.up() {
				_, found, _ := n.store.Get([]byte("cache/" + n.ID()))
				require.True(s.t, found, n.ID())
			}
			time.Sleep(2 * readreport.Interval) // virtual
		}
		propose(wrapIn(new(trivetpb.Command), &trivetpb.QuotaSet{Prefix: []byte("cache/"), LimitBytes: 640 * capacity}))
		for _, n := range s.up() {
			put(n.ID())
		}
		s.converge()
		for page := range 3 * capacity {
			put(page)
			readAll()
		}
		require.Greater(s.t, leader.store.WorkStats().Evictions, uint64(capacity))

		readAll()
		s.converge()
		before := leader.store.Stats()
		for range 20 {
			readAll()
		}
		require.Equal(s.t, before.Index, leader.store.Index(), "a cache that is only read writes to the log")
	})
}
