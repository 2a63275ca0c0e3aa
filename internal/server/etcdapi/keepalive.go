package etcdapi

import (
	"context"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// maxKeepAliveBatch is the maximum number of renewals from one stream that are proposed together.
const maxKeepAliveBatch = 256

// LeaseKeepAlive renews leases until the client closes the stream. Renewals that are pending at the same time
// are proposed as one batch.
func (s *Server) LeaseKeepAlive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	ctx := stream.Context()
	caller, err := s.caller(ctx)
	if err != nil {
		return err
	}
	pending := make(chan int64, maxKeepAliveBatch)
	ended := make(chan error, 1)
	go func() { // exits when the stream ends, after the handler has returned
		for {
			r, err := stream.Recv()
			if err != nil {
				ended <- err
				close(pending)
				return
			}
			select {
			case pending <- r.ID:
			case <-ctx.Done():
			}
		}
	}()
	for {
		select {
		case id, more := <-pending:
			if !more {
				if err := <-ended; err != io.EOF {
					return err
				}
				return nil
			}
			ids := []int64{id}
			for more && len(ids) < maxKeepAliveBatch {
				select {
				case id, more = <-pending:
					if more {
						ids = append(ids, id)
					}
					continue
				default:
				}
				break
			}
			if err := s.keepAlive(ctx, caller, ids, stream); err != nil {
				return err
			}
			if !more { // pending is closed
				return nil
			}
		case <-ctx.Done():
			return contextError(ctx)
		}
	}
}

// keepAlive renews leases and sends one response for each. A missing lease is reported with a TTL of 0.
func (s *Server) keepAlive(ctx context.Context, caller *access.Token, ids []int64, stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	header := s.headerNow() // read before renewing, so that a lease never appears alive at a revision after its expiry
	commands := make([]*trivetpb.Command, len(ids))
	for i, id := range ids {
		commands[i] = &trivetpb.Command{Command: &trivetpb.Command_LeaseKeepAlive{LeaseKeepAlive: &trivetpb.LeaseKeepAlive{Lease: uint64(id)}}}
	}
	results, err := s.authorizeAndCommit(ctx, caller, commands)
	if err != nil {
		return err
	}
	for i, result := range results {
		resp := &pb.LeaseKeepAliveResponse{Header: header, ID: ids[i]}
		switch p := result.Problem; {
		case p == nil:
			resp.TTL = max(int64(result.GetLease().GetTtlMs()/1000), 1) // 0 would mean that the lease has expired
		case p.Code != trivetpb.Code_LEASE_NOT_FOUND:
			return errorOf(ctx, p)
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
	return nil
}
