package etcdapi

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
)

// elections implements etcd's Election service. It uses the same queues of keys as locks (lock.go).
type elections struct {
	v3electionpb.UnimplementedElectionServer
	srv *Server
}

func (e elections) Campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	own, header, err := e.srv.acquire(ctx, r.Name, r.Lease, r.Value)
	if err != nil {
		return nil, err
	}
	if own.Version > 1 && header.Revision == own.ModRevision {
		header.Revision-- // for a repeated campaign, etcd reports the revision before the new value
	}
	return &v3electionpb.CampaignResponse{Header: header, Leader: &v3electionpb.LeaderKey{Name: r.Name, Key: own.Key, Rev: own.CreateRevision, Lease: own.Lease}}, nil
}

func (e elections) Proclaim(ctx context.Context, r *v3electionpb.ProclaimRequest) (*v3electionpb.ProclaimResponse, error) {
	put := putRequest(r.Leader.GetKey(), r.Value, r.Leader.GetLease())
	put.GetRequestPut().IgnoreLease = r.Leader.GetLease() == 0 // never detach the leader's key from its lease
	resp, err := e.asLeader(ctx, r.Leader, put)
	if err != nil {
		return nil, err
	}
	if !resp.Succeeded {
		return nil, concurrency.ErrElectionNotLeader
	}
	return &v3electionpb.ProclaimResponse{Header: resp.Header}, nil
}

func (e elections) Resign(ctx context.Context, r *v3electionpb.ResignRequest) (*v3electionpb.ResignResponse, error) {
	resp, err := e.asLeader(ctx, r.Leader, deleteRequest(r.Leader.GetKey()))
	if err != nil {
		return nil, err
	}
	return &v3electionpb.ResignResponse{Header: resp.Header}, nil
}

// asLeader executes op if the leader's key still exists and has the same create revision.
func (e elections) asLeader(ctx context.Context, leader *v3electionpb.LeaderKey, op *pb.RequestOp) (*pb.TxnResponse, error) {
	if leader == nil {
		return nil, v3election.ErrMissingLeaderKey
	}
	return e.srv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: leader.Key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: leader.Rev}}},
		Success: []*pb.RequestOp{op},
	})
}

func (e elections) Leader(ctx context.Context, r *v3electionpb.LeaderRequest) (*v3electionpb.LeaderResponse, error) {
	resp, err := e.srv.Range(ctx, firstInQueue(r.Name))
	if err != nil {
		return nil, err
	}
	if len(resp.Kvs) == 0 {
		return nil, concurrency.ErrElectionNoLeader
	}
	return &v3electionpb.LeaderResponse{Header: resp.Header, Kv: resp.Kvs[0]}, nil
}

// Observe sends the current leader, and then every new leader and proclamation in order. An observer that
// falls behind the history skips to the current leader.
func (e elections) Observe(r *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	ctx, read := stream.Context(), firstInQueue(r.Name)
	for {
		resp, err := e.srv.Range(ctx, read)
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			read.Revision = 0
			continue
		} else if err != nil {
			return err
		}
		if read.Revision != 0 {
			resp.Header.Revision = read.Revision
		}
		watched := keyRange(read.Key, read.RangeEnd)
		if len(resp.Kvs) > 0 {
			watched = keyRange(resp.Kvs[0].Key, nil)
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: resp.Header, Kv: resp.Kvs[0]}); err != nil {
				return err
			}
		}
		read.Serializable = true
		if read.Revision, err = e.srv.awaitChange(ctx, watched, resp.Header.Revision); err != nil {
			return err
		}
	}
}
