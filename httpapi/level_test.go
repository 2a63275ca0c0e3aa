package httpapi

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// A leader of the previous release may hold the cluster below store.MinLevel. Its own members serve there, so
// the code must be one after which every client tries another member.
func TestWritesAreRefusedBelowMinLevel(t *testing.T) {
	node := newSoloNodeAt(store.MinLevel - 1)
	node.put(t, "a", "1")
	node.advance(t, time.Hour)
	d, index := openDoor(t, node, Config{}), node.index
	for _, r := range []response{
		d.do("PUT", "/v1/kv/a", "2"),
		d.do("POST", "/v1/locks/l", ""),
		d.do("POST", "/v1/tokens", `{"name":"a"}`),
		d.do("GET", "/v1/queues", ""),
		d.do("PUT", "/v1/snapshot", d.do("GET", "/v1/snapshot", "").body),
	} {
		p := r.requireProblem(t, trivetpb.Code_NO_LEADER)
		require.Equal(t, "not_applied", p.Outcome)
		require.Contains(t, p.Detail, "trivet cluster finalize")
	}
	require.Equal(t, index, node.index, "nothing is proposed")
	require.Equal(t, "1", d.do("GET", "/v1/kv/a", "").body)
	require.Equal(t, 200, d.do("POST", "/v1/cluster/finalize", "").status)
}

// The store of a member that has just started may not have the cluster's level yet.
func TestAWriteWaitsUntilTheMemberHasCaughtUpToMinLevel(t *testing.T) {
	node := newSoloNodeAt(0)
	node.advance(t, time.Hour)
	node.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		_, err := node.apply(nil, &trivetpb.Settings{Level: store.MinLevel})
		return raftnode.Proof{}, err
	}
	require.Equal(t, 201, openDoor(t, node, Config{}).do("PUT", "/v1/kv/a", "1").status)
}
