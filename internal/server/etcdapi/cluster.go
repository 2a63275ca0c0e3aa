package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/raftnode"
)

// unsupported returns the error for an unsupported operation, and names the alternative.
func unsupported(what, how string) error {
	return status.Errorf(codes.Unimplemented, "etcdserver: %s is not supported through the etcd API: use %s", what, how)
}

// MemberList lists the members. Those that do not serve the etcd API have no client URLs.
func (s *Server) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, err
	}
	if r.Linearizable {
		if err := s.awaitRead(ctx, nil, false); err != nil {
			return nil, err
		}
	}
	cluster, err := s.node.Cluster(ctx)
	if err != nil {
		return nil, errorOf(ctx, s.gate.Problem(err, false))
	}
	resp := &pb.MemberListResponse{Header: s.header(0)}
	for _, m := range cluster.Members {
		resp.Members = append(resp.Members, s.memberOf(m))
	}
	return resp, nil
}

func (s *Server) memberOf(m raftnode.Member) *pb.Member {
	member := &pb.Member{ID: idOf(m.ID), Name: m.ID, PeerURLs: []string{s.scheme() + "://" + m.Peer}, IsLearner: m.Role == "replica"}
	if m.Etcd != "" {
		member.ClientURLs = []string{m.Etcd}
	}
	return member
}

func (s *Server) scheme() string {
	if s.cfg.TLS != nil {
		return "https"
	}
	return "http"
}

// MemberAdd is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, unsupported("adding a member", "trivet serve --join on its host")
}

// MemberRemove is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, unsupported("removing a member", "trivet cluster remove")
}

// MemberUpdate is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, unsupported("changing a member's address", "the --advertise-peer flag")
}

// MemberPromote is not supported. It returns an Unimplemented error that names the alternative.
func (s *Server) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, unsupported("promoting a member", "trivet cluster promote")
}
