package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// leasesTogether is how many leases are handed over at a time.
const leasesTogether = 128

// hasEnded reports whether a lease of the old cluster has ended, and otherwise the ttl that it was granted, in seconds.
func (c *Copier) hasEnded(ctx context.Context, id clientv3.LeaseID) (ended bool, ttl int64, err error) {
	old, err := c.From.TimeToLive(ctx, id)
	if err != nil {
		return false, 0, fmt.Errorf("reading lease %x: %w", id, err)
	}
	return old.TTL < 0, old.GrantedTTL, nil // it is rounded down, so a lease lives for up to a second with 0
}

func (c *Copier) keeps(id clientv3.LeaseID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leases[id] != nil
}

// keepLease makes a lease with the same id in the new cluster, and keeps it alive until End. It does nothing if the old one has ended.
func (c *Copier) keepLease(ctx context.Context, id clientv3.LeaseID) (ended bool, err error) {
	if c.keeps(id) {
		return false, nil
	}
	ended, ttl, err := c.hasEnded(ctx, id)
	if ended || err != nil {
		return ended, err
	}
	return false, c.grantAndKeep(ctx, id, ttl)
}

// grantAndKeep is keepLease for a lease that is known to live, and was granted ttl seconds.
func (c *Copier) grantAndKeep(ctx context.Context, id clientv3.LeaseID, ttl int64) error {
	err := retry(ctx, func() error {
		_, err := pb.NewLeaseClient(c.To.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: ttl})
		return rpctypes.Error(err)
	})
	if errors.Is(err, rpctypes.ErrLeaseExist) {
		err = c.checkSameLease(ctx, id, ttl)
	}
	if err != nil {
		return fmt.Errorf("making lease %x: %w", id, err)
	}
	alive, end := context.WithCancel(context.WithoutCancel(ctx))
	answers, err := c.To.KeepAlive(alive, id)
	if err != nil {
		end()
		return err
	}
	go func() {
		for range answers { // until end is called
		}
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases[id] = end
	return nil
}

// raisedTTL is more than the least ttl that a cluster grants, in seconds: it raises shorter ones. etcd's least is one and a half
// election timeouts, two seconds by default.
const raisedTTL = 10

// checkSameLease refuses a lease of the new cluster that has the id of one to copy, and another ttl. An earlier copy would have the
// same, so it is somebody else's, and the keys would end with it.
func (c *Copier) checkSameLease(ctx context.Context, id clientv3.LeaseID, ttl int64) error {
	there, err := c.To.TimeToLive(ctx, id)
	switch {
	case err != nil:
		return err
	case there.TTL < 0:
		return errors.New("one with this id has just ended in the new cluster: run this again with --merge")
	case there.GrantedTTL < ttl, there.GrantedTTL > max(ttl, raisedTTL):
		return fmt.Errorf("the new cluster has another one with this id, with a ttl of %d s instead of %d s: revoke one of them, or copy other keys with --prefix", there.GrantedTTL, ttl)
	}
	return nil
}

// LeftOut has the live leases that HandOver has not copied.
type LeftOut struct {
	// TooLong have no keys, and a ttl that the new cluster refuses.
	TooLong []clientv3.LeaseID
	// Late got their keys after the last change that was copied. The owner of a copy would renew it, and believe that it has them.
	Late []clientv3.LeaseID
}

// HandOver readies the leases for their owners, once Follow has returned. Each is renewed, or ends if it has ended in the old cluster.
// Leases without keys are copied now, unless there is a Prefix: they may then be those of programs that stay.
//
// It fails if a live lease has ended in the new cluster. Its keys are lost there, and only another Copy brings them back.
func (c *Copier) HandOver(ctx context.Context) (leftOut LeftOut, err error) {
	var keyless []clientv3.LeaseStatus
	if c.Prefix == "" {
		all, err := c.From.Leases(ctx)
		if err != nil {
			return LeftOut{}, fmt.Errorf("listing leases: %w", err)
		}
		keyless = slices.DeleteFunc(all.Leases, func(l clientv3.LeaseStatus) bool { return c.keeps(l.ID) })
	}
	var grants errgroup.Group
	grants.SetLimit(leasesTogether)
	for _, l := range keyless {
		grants.Go(func() error { return c.keepIfKeyless(ctx, l.ID, &leftOut) })
	}
	if err := grants.Wait(); err != nil {
		return LeftOut{}, err
	}
	var renewals errgroup.Group
	renewals.SetLimit(leasesTogether)
	for id := range c.leases {
		renewals.Go(func() error { return c.renewOrEnd(ctx, id) })
	}
	return leftOut, renewals.Wait()
}

// keepIfKeyless is keepLease for a lease of which no key was copied; or it adds the lease to leftOut.
func (c *Copier) keepIfKeyless(ctx context.Context, id clientv3.LeaseID, leftOut *LeftOut) error {
	old, err := c.From.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	if err != nil {
		return fmt.Errorf("reading lease %x: %w", id, err)
	}
	if old.TTL < 0 { // it has ended since it was listed
		return nil
	}
	list := &leftOut.Late
	if len(old.Keys) == 0 {
		if err := c.grantAndKeep(ctx, id, old.GrantedTTL); !errors.Is(err, rpctypes.ErrLeaseTTLTooLarge) {
			return err
		}
		list = &leftOut.TooLong
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	*list = append(*list, id)
	return nil
}

// renewOrEnd never grants the lease again: its owner would renew it, and believe that it still has its keys.
func (c *Copier) renewOrEnd(ctx context.Context, id clientv3.LeaseID) error {
	ended, _, err := c.hasEnded(ctx, id)
	if err != nil {
		return err
	}
	if ended {
		_, _ = c.To.Revoke(ctx, id) // it ends by itself otherwise
		return nil
	}
	_, err = c.To.KeepAliveOnce(ctx, id)
	switch {
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		return fmt.Errorf("lease %x has ended in the new cluster, and its keys with it", id)
	case err != nil:
		return fmt.Errorf("renewing lease %x: %w", id, err)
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
