package etcdcopy

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"
)

// leasesTogether is how many leases are handed over at a time. The ttl of the first runs while the last waits.
const leasesTogether = 128

// copyLease makes a lease with the same id in the new cluster, unless it is there. It does nothing if the old one has ended.
func (c *Copier) copyLease(ctx context.Context, id clientv3.LeaseID) (ended bool, err error) {
	old, err := c.From.TimeToLive(ctx, id)
	if err != nil {
		return false, fmt.Errorf("reading lease %x: %w", id, err)
	}
	if old.TTL < 0 { // it is rounded down, so a lease lives for up to a second with 0
		return true, nil
	}
	err = retry(ctx, func() error {
		_, err := pb.NewLeaseClient(c.To.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: old.GrantedTTL})
		return err
	})
	if err != nil && status.Convert(err).Message() != rpctypes.ErrorDesc(rpctypes.ErrGRPCLeaseExist) {
		return false, fmt.Errorf("making lease %x: %w", id, err)
	}
	return false, nil
}

// keepLease is copyLease, and keeps the new lease alive until End.
func (c *Copier) keepLease(ctx context.Context, id clientv3.LeaseID) (ended bool, err error) {
	if c.leases[id] != nil {
		return false, nil
	}
	if ended, err := c.copyLease(ctx, id); ended || err != nil {
		return ended, err
	}
	alive, end := context.WithCancel(context.WithoutCancel(ctx))
	answers, err := c.To.KeepAlive(alive, id)
	if err != nil {
		end()
		return false, err
	}
	go func() {
		for range answers { // until end is called
		}
	}()
	c.leases[id] = end
	return false, nil
}

// HandOver readies the leases for their owners, once Follow has returned. Each begins its ttl anew, or ends if it has ended in the old
// cluster. Leases without keys are copied now, unless there is a Prefix: they may then be those of programs that stay.
func (c *Copier) HandOver(ctx context.Context) error {
	ids := map[clientv3.LeaseID]bool{}
	for id := range c.leases {
		ids[id] = true
	}
	if c.Prefix == "" {
		all, err := c.From.Leases(ctx)
		if err != nil {
			return fmt.Errorf("listing leases: %w", err)
		}
		for _, l := range all.Leases {
			ids[l.ID] = true
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(leasesTogether)
	for id := range ids {
		group.Go(func() error { return c.handOver(ctx, id) })
	}
	return group.Wait()
}

func (c *Copier) handOver(ctx context.Context, id clientv3.LeaseID) error {
	ended, err := c.copyLease(ctx, id)
	switch {
	case err != nil:
		return err
	case !ended:
		_, err = c.To.KeepAliveOnce(ctx, id)
	case c.leases[id] != nil:
		if _, err = c.To.Revoke(ctx, id); errors.Is(err, rpctypes.ErrLeaseNotFound) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("lease %x: %w", id, err)
	}
	return nil
}

// End no longer keeps leases alive: from now on their owners do. It is called after Copy, also if that has failed.
func (c *Copier) End() {
	for _, end := range c.leases {
		end()
	}
	c.leases = nil
}
