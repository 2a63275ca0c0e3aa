package etcdapi

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"trivet/internal/server/gate"
)

// Implementing another of etcd's administrative calls fails this test until the call leaves a record.
func TestEveryAdministrativeCallIsAudited(t *testing.T) {
	t.Parallel()
	log := &lines{}
	s, ctx := serve(t, Config{Logger: slog.New(slog.NewTextHandler(log, nil))}), soon(t)
	c := s.client(nil)
	put, err := c.Put(ctx, "k", "v")
	require.NoError(t, err)
	_, err = c.Compact(ctx, put.Header.Revision)
	require.NoError(t, err)
	require.Contains(t, log.String(), "path=/etcdserverpb.KV/Compact status=OK object.revision=2")
	_, err = c.MoveLeader(ctx, idOf("n1"))
	require.NoError(t, err)
	require.Contains(t, log.String(), "path=/etcdserverpb.Maintenance/MoveLeader status=OK object.to=n1")

	changeNothing := []string{"MemberList", "Status", "Alarm", "Defragment", "Authenticate", "AuthStatus"}
	for _, service := range []grpc.ServiceDesc{pb.Cluster_ServiceDesc, pb.Maintenance_ServiceDesc, pb.Auth_ServiceDesc} {
		for _, m := range service.Methods {
			path := "/" + service.ServiceName + "/" + m.MethodName
			err := c.ActiveConnection().Invoke(ctx, path, &emptypb.Empty{}, &emptypb.Empty{})
			if status.Code(err) != codes.Unimplemented && !slices.Contains(changeNothing, m.MethodName) {
				require.Contains(t, log.String(), "path="+path+" ")
			}
		}
	}
}

// A call with an unknown token times out if the member cannot catch up with the cluster, or if its deadline is short.
func TestAuditRateLimitsTimeoutsOfUnauthenticatedCalls(t *testing.T) {
	t.Parallel()
	const calls = 10 * gate.AuditBurst
	for _, requireToken := range []bool{true, false} {
		log := &lines{}
		s := &Server{cfg: Config{RequireToken: requireToken}, audited: gate.NewAudit(nil, slog.New(slog.NewTextHandler(log, nil)), "n1")}
		for range calls {
			s.audit(t.Context(), pb.KV_Compact_FullMethodName, nil, status.Error(codes.DeadlineExceeded, "timeout"))
		}
		require.Equal(t, requireToken, strings.Count(log.String(), "\n") < calls, "records are limited")
	}
}
