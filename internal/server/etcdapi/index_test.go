package etcdapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/internal/trivetpb"
)

func TestEtcdPutsThatViolateAUniqueOrStrictIndexAreRejected(t *testing.T) {
	t.Parallel()
	s, ctx := serve(t, Config{}), soon(t)
	c := s.client(nil)
	_, err := c.Put(ctx, "users/1", `{"email":"a"}`)
	require.NoError(t, err)
	spec := &trivetpb.IndexSpec{Name: "email", Prefix: []byte("users/"), Unique: true, Fields: []*trivetpb.IndexField{{Field: "/email"}}}
	results, p := s.api.gate.CheckLevelAndCommit(ctx, []*trivetpb.Command{{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}})
	require.Nil(t, p)
	require.Nil(t, results[0].Problem)
	for _, value := range []string{`{"email":"a"}`, "no document"} {
		_, err = c.Put(ctx, "users/2", value)
		require.Equal(t, codes.FailedPrecondition, status.Code(err), "%v", err)
	}

	spec = &trivetpb.IndexSpec{Name: "name", Prefix: []byte("teams/"), Strict: true, Fields: []*trivetpb.IndexField{{Field: "/name"}}}
	_, p = s.api.gate.CheckLevelAndCommit(ctx, []*trivetpb.Command{{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}})
	require.Nil(t, p)
	_, err = c.Put(ctx, "teams/1", `{"name":1}`)
	require.Equal(t, codes.FailedPrecondition, status.Code(err), "%v", err)
	require.ErrorContains(t, err, `strict index "name"`)
}
