package etcdapi

import (
	"context"
	"log/slog"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"trivet/internal/access"
	"trivet/internal/manual"
)

// Version is the etcd version that the server reports. Clients use it to enable features: Kubernetes, for
// example, relies on watch progress responses to serve consistent reads from its cache.
const Version = "3.6.0"

// Status returns the member's status.
func (s *Server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	data, node := s.node.Store().Stats(), s.node.Status()
	resp := &pb.StatusResponse{
		Header: s.header(data.Revision), Version: Version, StorageVersion: Version,
		DbSize: int64(data.Bytes + data.HistoryBytes), DbSizeInUse: int64(data.Bytes), DbSizeQuota: int64(data.Quota()),
		RaftIndex: node.CommitIndex, RaftAppliedIndex: node.AppliedIndex, RaftTerm: node.Term, IsLearner: node.Role == "replica",
		DowngradeInfo: &pb.DowngradeInfo{},
	}
	if node.Leader == "" {
		resp.Errors = append(resp.Errors, rpctypes.ErrNoLeader.Error())
	} else {
		resp.Leader = idOf(node.Leader)
	}
	if s.full() {
		resp.Errors = append(resp.Errors, (&pb.AlarmMember{MemberID: s.member, Alarm: pb.AlarmType_NOSPACE}).String())
	}
	return resp, nil
}

// full reports whether the store has reached its quota, and eviction cannot make room.
func (s *Server) full() bool {
	data := s.node.Store().Stats()
	return data.Quota() != 0 && data.Bytes >= data.Quota()+data.RetryBytes+data.EvictableBytes
}

// Alarm reports NOSPACE while the store is at its quota. The alarm clears automatically, so disarming it has no
// effect.
func (s *Server) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	resp := &pb.AlarmResponse{Header: s.headerNow()}
	if r.Action == pb.AlarmRequest_GET && (r.Alarm == pb.AlarmType_NONE || r.Alarm == pb.AlarmType_NOSPACE) && s.full() {
		resp.Alarms = append(resp.Alarms, &pb.AlarmMember{MemberID: s.member, Alarm: pb.AlarmType_NOSPACE})
	}
	return resp, nil
}

// Defragment is a no-op: there is no database file to defragment.
func (s *Server) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	return &pb.DefragmentResponse{}, nil
}

// MoveLeader transfers leadership to another member. It must be sent to the leader.
func (s *Server) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (_ *pb.MoveLeaderResponse, err error) {
	caller, err := s.caller(ctx)
	to := strconv.FormatUint(r.TargetID, 16) // for the audit log; the ID in etcdctl's format until the member's name is known
	defer func() { s.audit(ctx, pb.Maintenance_MoveLeader_FullMethodName, caller, err, slog.String("to", to)) }()
	if err == nil {
		// A linearizable read of nothing ensures that a token revoked at another member is rejected.
		err = s.read(ctx, caller, (*access.Token).ForAdmin, nil, false, func() error { return nil })
	}
	if err != nil {
		return nil, err
	}
	if s.node.Status().Leader != s.node.ID() {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	cluster, err := s.node.Cluster(ctx)
	if err != nil {
		return nil, errorOf(ctx, s.gate.Problem(err, false))
	}
	for _, m := range cluster.Members {
		if idOf(m.ID) == r.TargetID {
			to = m.ID
			if _, err := s.node.Transfer(ctx, m.ID); err != nil {
				return nil, errorOf(ctx, s.gate.Problem(err, false))
			}
			return &pb.MoveLeaderResponse{Header: s.headerNow()}, nil
		}
	}
	return nil, rpctypes.ErrGRPCBadLeaderTransferee
}

// Snapshot is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) Snapshot(*pb.SnapshotRequest, grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	return unsupported("saving a snapshot", "trivet snapshot save")
}

// Hash is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) Hash(context.Context, *pb.HashRequest) (*pb.HashResponse, error) {
	return nil, unsupported("hashing the store", "trivet status --json, which reports each member's state_hash")
}

// HashKV is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) HashKV(context.Context, *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return nil, unsupported("hashing the store", "trivet status --json, which reports each member's state_hash")
}

// Downgrade is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	return nil, unsupported("downgrading", "the steps in "+manual.Page("upgrade.md"))
}
