package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/jepsen-lite/cluster"
)

// The client's member list is newer than its refresh interval throughout, so only the removed member can
// tell it where to go.
func TestClientWritesSucceedWhileTheOnlyMemberIsQuicklyReplaced(t *testing.T) {
	longtest.Skip(t)
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	members := cluster.ForTest(t, cluster.Config{Binary: "trivet", Nodes: 1})
	require.NoError(t, members.StartAll(ctx))
	old, err := members.AwaitLeader(ctx)
	require.NoError(t, err)
	open := func(m *cluster.Member) *client.Client {
		c, err := client.Open(ctx, client.Config{Endpoints: []string{m.URL()}})
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	busy, failed := open(old), make(chan error, 1)
	_, err = busy.Put(ctx, "k", nil)
	require.NoError(t, err)
	go func() {
		var err error
		for last := false; !last && err == nil; time.Sleep(20 * time.Millisecond) {
			last = !old.Running()
			_, err = busy.Put(ctx, "k", nil)
		}
		failed <- err
	}()

	successor, err := members.Add("n2")
	require.NoError(t, err)
	successor.Bootstrap = []string{"--join", old.URL()}
	require.NoError(t, successor.Start(ctx))
	operator := open(successor)
	old.ExpectExit(time.Now())
	// The only voter can be removed once its successor is promoted.
	require.NoError(t, successor.Process().Await(ctx, func() error {
		_, err := operator.RemoveMember(ctx, old.ID)
		return err
	}))
	require.NoError(t, <-failed)
}
