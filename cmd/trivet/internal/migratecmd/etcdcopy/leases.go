package etcdcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

const (
	// leaseConcurrency is the maximum number of lease requests in flight.
	leaseConcurrency = 128
	// maxRaisedTTLSeconds is the highest TTL to which a cluster is assumed to raise a shorter one. etcd's
	// minimum TTL is one and a half election timeouts, or two seconds by default.
	maxRaisedTTLSeconds = 10
)

// selectLeases calls f concurrently for each lease, and returns those for which it returned true.
func selectLeases(ctx context.Context, ids iter.Seq[clientv3.LeaseID], f func(context.Context, clientv3.LeaseID) (bool, error)) (selected []clientv3.LeaseID, err error) {
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(leaseConcurrency)
	for id := range ids {
		group.Go(func() error {
			ok, err := f(ctx, id)
			if ok {
				mu.Lock()
				defer mu.Unlock()
				selected = append(selected, id)
			}
			return err
		})
	}
	err = group.Wait()
	return selected, err
}

func readLease(ctx context.Context, cluster *clientv3.Client, id clientv3.LeaseID, opts ...clientv3.LeaseOption) (*clientv3.LeaseTimeToLiveResponse, error) {
	lease, err := retry(ctx, func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
		return cluster.TimeToLive(ctx, id, opts...)
	})
	if err != nil {
		return nil, fmt.Errorf("reading lease %x: %w", id, err)
	}
	return lease, nil
}

// expired reports whether a lease of the source has expired or was revoked. If the lease is alive, ttlSeconds
// is its granted TTL.
func (c *Copier) expired(ctx context.Context, id clientv3.LeaseID) (expired bool, ttlSeconds int64, err error) {
	lease, err := readLease(ctx, c.From, id)
	if err != nil {
		return false, 0, err
	}
	return lease.TTL < 0, lease.GrantedTTL, nil // the remaining TTL is rounded down, so zero is still alive
}

// copyLeases grants the leases of kvs in the destination, and returns those that expired before they could be
// copied. Elements of kvs may be nil.
func (c *Copier) copyLeases(ctx context.Context, kvs []*mvccpb.KeyValue) (map[int64]bool, error) {
	keyOf := map[clientv3.LeaseID][]byte{}
	for _, kv := range kvs {
		if id := clientv3.LeaseID(kv.GetLease()); id != clientv3.NoLease && c.leases[id] == nil {
			keyOf[id] = kv.Key
		}
	}
	ids, err := selectLeases(ctx, maps.Keys(keyOf), func(ctx context.Context, id clientv3.LeaseID) (bool, error) {
		expired, ttl, err := c.expired(ctx, id)
		if expired || err != nil {
			return expired, err
		}
		if err = c.grant(ctx, id, ttl); errors.Is(err, rpctypes.ErrLeaseTTLTooLarge) {
			err = fmt.Errorf("the lease of key %.64q exceeds the destination's maximum TTL (ten years in Trivet): give the key a shorter lease or none, or exclude it with --prefix", keyOf[id])
		}
		return false, err
	})
	expired := map[int64]bool{}
	for _, id := range ids {
		expired[int64(id)] = true
	}
	return expired, err
}

// grant creates a lease in the destination and keeps it alive until Close.
func (c *Copier) grant(ctx context.Context, id clientv3.LeaseID, ttlSeconds int64) error {
	_, err := retry(ctx, func(ctx context.Context) (*pb.LeaseGrantResponse, error) {
		r, err := pb.NewLeaseClient(c.To.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: ttlSeconds})
		return r, rpctypes.Error(err)
	})
	if errors.Is(err, rpctypes.ErrLeaseExist) {
		err = c.checkExisting(ctx, id, ttlSeconds)
	}
	if err != nil {
		return fmt.Errorf("granting lease %x: %w", id, err)
	}
	alive, stop := context.WithCancel(context.WithoutCancel(ctx))
	// The responses need no reader: the client drops them when the channel is full.
	if _, err := c.To.KeepAlive(alive, id); err != nil {
		stop()
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases[id] = stop
	return nil
}

// checkExisting returns nil if a lease that already exists in the destination could have been granted by an
// earlier copy. Any other lease belongs to another client, and the copied keys would expire with it.
func (c *Copier) checkExisting(ctx context.Context, id clientv3.LeaseID, ttlSeconds int64) error {
	existing, err := readLease(ctx, c.To, id, clientv3.WithAttachedKeys())
	switch {
	case err != nil:
		return err
	case existing.TTL < 0:
		return errors.New("a lease with this ID has just expired in the destination: run the command again with --merge")
	case existing.GrantedTTL > ttlSeconds && len(existing.Keys) == 1:
		source, err := readLease(ctx, c.From, id, clientv3.WithAttachedKeys())
		if err != nil || countsDown(source) && slices.EqualFunc(source.Keys, existing.Keys, bytes.Equal) {
			return err
		}
	}
	return checkTTL(existing.GrantedTTL, ttlSeconds)
}

// countsDown reports whether a lease may be that of a key with a fixed expiry time. etcd's API has no such leases, so
// Trivet reports the remaining time, but at least a second, as the granted TTL.
func countsDown(lease *clientv3.LeaseTimeToLiveResponse) bool {
	return lease.GrantedTTL == max(lease.TTL, 1)
}

func checkTTL(destination, source int64) error {
	if destination < source || destination > max(source, maxRaisedTTLSeconds) {
		return fmt.Errorf("the destination's lease with this ID has a TTL of %d s instead of %d s: revoke one of the two, or exclude the keys with --prefix", destination, source)
	}
	return nil
}

// HandOver renews each copied lease and verifies its TTL, or revokes it if it has expired in the source. It
// also copies leases without keys, unless Prefix is set, in which case such leases might belong to applications
// that are not migrating. skipped lists the leases without keys whose TTL exceeds the destination's limit.
//
// HandOver fails if a live lease has expired in the destination. Only another copy restores its keys.
func (c *Copier) HandOver(ctx context.Context) (skipped []clientv3.LeaseID, err error) {
	if c.Prefix == "" {
		all, err := c.From.Leases(ctx)
		if err != nil {
			return nil, fmt.Errorf("listing leases: %w", err)
		}
		var missing []clientv3.LeaseID
		for _, l := range all.Leases {
			if c.leases[l.ID] == nil {
				missing = append(missing, l.ID)
			}
		}
		if skipped, err = selectLeases(ctx, slices.Values(missing), c.copyKeyless); err != nil {
			return nil, err
		}
	}
	var renewals errgroup.Group
	renewals.SetLimit(leaseConcurrency)
	for id := range c.leases {
		renewals.Go(func() error { return c.renewOrRevoke(ctx, id) })
	}
	return skipped, renewals.Wait()
}

// copyKeyless copies a lease that no copied key refers to.
func (c *Copier) copyKeyless(ctx context.Context, id clientv3.LeaseID) (tooLong bool, err error) {
	lease, err := readLease(ctx, c.From, id, clientv3.WithAttachedKeys())
	if err != nil || lease.TTL < 0 {
		return false, err
	}
	if len(lease.Keys) > 0 {
		return false, fmt.Errorf("%w: key %.64q was attached to lease %x after verification", ErrSourceBusy, lease.Keys[0], id)
	}
	if err = c.grant(ctx, id, lease.GrantedTTL); errors.Is(err, rpctypes.ErrLeaseTTLTooLarge) {
		return true, nil
	}
	return false, err
}

// renewOrRevoke renews a lease in the destination, or revokes it there if it has expired in the source. It
// never grants a lost lease again: its owner would renew it and assume that its keys still exist.
func (c *Copier) renewOrRevoke(ctx context.Context, id clientv3.LeaseID) error {
	source, err := readLease(ctx, c.From, id)
	if err != nil {
		return err
	}
	if source.TTL < 0 {
		_, _ = c.To.Revoke(ctx, id) // if this fails, the lease expires
		return nil
	}
	renewed, err := c.To.KeepAliveOnce(ctx, id)
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return fmt.Errorf("lease %x has expired in the destination, which deleted its keys", id)
	}
	if err == nil {
		err = checkTTL(renewed.TTL, source.GrantedTTL)
		if err != nil && renewed.TTL > source.GrantedTTL && countsDown(source) {
			err = c.shorten(ctx, id, source.GrantedTTL)
		}
	}
	if err != nil {
		return fmt.Errorf("renewing lease %x: %w", id, err)
	}
	return nil
}

// shorten moves the keys of a fixed-expiry lease (see countsDown) to a new lease whose TTL is the remaining
// time. Otherwise they would outlive their expiry time by as long as the copy took. A new lease is needed
// because a TTL cannot change; the new ID is harmless because no client renews such a lease.
func (c *Copier) shorten(ctx context.Context, id clientv3.LeaseID, ttlSeconds int64) error {
	old, err := readLease(ctx, c.To, id, clientv3.WithAttachedKeys())
	if err != nil {
		return err
	}
	rest, err := retry(ctx, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) { return c.To.Grant(ctx, ttlSeconds) })
	if err != nil {
		return err
	}
	for _, key := range old.Keys {
		attached := clientv3.Compare(clientv3.LeaseValue(string(key)), "=", id)
		move := clientv3.OpPut(string(key), "", clientv3.WithIgnoreValue(), clientv3.WithLease(rest.ID))
		if _, err := retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
			return c.To.Txn(ctx).If(attached).Then(move).Commit()
		}); err != nil {
			return err
		}
	}
	_, _ = c.To.Revoke(ctx, id) // if this fails, the lease expires
	return nil
}

// Close stops keeping the leases alive. From then on, their owners must renew them.
func (c *Copier) Close() {
	for _, stop := range c.leases {
		stop()
	}
	c.leases = nil
}
