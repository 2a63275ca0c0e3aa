package etcdapi

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/internal/trivetpb"
)

// A client that has seen every revision before a restore must not resume as if nothing had changed.
func TestAWatchCannotResumeAcrossARestore(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{})
	c, ctx := s.client(nil), soon(t)
	require.Nil(t, s.api.gate.AwaitLevel(ctx, s.node.Store().KnownLevel(), "restores"))
	view, err := s.node.Store().View(0)
	require.NoError(t, err)
	defer view.Close()
	var file bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&file))
	seen, err := c.Put(ctx, "k/undone", "")
	require.NoError(t, err)

	for _, command := range []*trivetpb.Command{
		{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{Upload: 1, Data: file.Bytes()}}},
		{Command: &trivetpb.Command_RestoreCommit{RestoreCommit: &trivetpb.RestoreCommit{
			Upload: 1, Size: uint64(file.Len()), UnixMicros: uint64(time.Now().UnixMicro()),
		}}},
	} {
		_, err := s.api.commitOrFail(ctx, nil, command)
		require.NoError(t, err)
	}
	_, err = c.Put(ctx, "k/later", "")
	require.NoError(t, err)
	r := <-c.Watch(ctx, "k/", clientv3.WithPrefix(), clientv3.WithRev(seen.Header.Revision+1))
	require.ErrorIs(t, r.Err(), rpctypes.ErrCompacted)
}
