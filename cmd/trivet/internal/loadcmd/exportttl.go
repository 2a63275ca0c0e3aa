package loadcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/cmd/trivet/internal/kvfile"
)

const (
	// lookupRows and lookupBytes limit the batch of rows that is buffered until its TTLs have been looked up.
	lookupRows  = 256
	lookupBytes = 4 << 20
	// lookupRequests is the number of leases that are read at once.
	lookupRequests = 32
	// listStep is the number of leases listed per batch of rows. It is limited because the key stream is not
	// read during the listing, and a member closes a stream that stays unread for long.
	listStep = 20_000
)

// ttlFinder adds TTLs to exported pairs. The stream lacks them if the member is of an earlier release, or if a lease
// has ended since the export's revision.
type ttlFinder struct {
	c *client.Client
	// listed holds the leases listed so far, in ID order. Listing starts once there are too many leases to read
	// one by one.
	listed []leaseTTL
	// nextLease and stopList pull from the listing of all leases. They are nil until list is first called.
	nextLease func() (client.LeaseInfo, error, bool)
	stopList  func()
	// shared caches the TTLs of the leases that have several keys, or that the token may not read.
	shared map[uint64]time.Duration
	// denied is set if the token may not read some lease.
	denied atomic.Bool
}

// leaseTTL is a lease's ID and TTL. ttl is 0 if the lease could not be read, or if a load cannot recreate it as
// a TTL; see ttlOf.
type leaseTTL struct {
	id  uint64
	ttl time.Duration
}

func ttlOf(l client.LeaseInfo) time.Duration {
	if !l.ExpiresAt.IsZero() || l.Lock != "" || l.Pool != "" {
		return 0
	}
	return l.TTL
}

// fill sets the TTL of the pairs that have one, and the expiry time where the stream lacked it. many says that
// far more pairs with leases are likely to follow, so that listing all leases pays off.
func (f *ttlFinder) fill(ctx context.Context, pairs []kvfile.Pair, many bool) error {
	if many {
		f.list(ctx)
	}
	unknown := map[uint64][]*kvfile.Pair{}
	for i := range pairs {
		if p := &pairs[i]; p.Lease != 0 && (p.ExpiresAt.IsZero() || !f.fillFromCache(p)) {
			unknown[p.Lease] = append(unknown[p.Lease], p)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lookupRequests)
	shared := make(chan leaseTTL, len(unknown))
	for id, attached := range unknown {
		group.Go(func() error {
			l, err := f.c.LeaseInfo(ctx, id)
			if l.KeyCount > 1 || errors.Is(err, client.ErrPermissionDenied) {
				shared <- leaseTTL{id, ttlOf(l)}
			}
			for _, p := range attached {
				if err := f.apply(ctx, p, l, err); err != nil {
					return fmt.Errorf("reading the TTL of %.200q: %w", p.Key, err)
				}
			}
			return nil
		})
	}
	err := group.Wait()
	close(shared)
	for l := range shared {
		if f.shared == nil || len(f.shared) == 1<<16 {
			f.shared = map[uint64]time.Duration{}
		}
		f.shared[l.id] = l.ttl
	}
	return err
}

// list appends up to listStep leases to f.listed, which is much faster than reading them one by one. It ignores
// errors: listing needs admin permission, and fill falls back to single reads.
func (f *ttlFinder) list(ctx context.Context) {
	if f.nextLease == nil {
		f.nextLease, f.stopList = iter.Pull2(f.c.Leases(ctx))
	}
	for range listStep {
		l, err, ok := f.nextLease()
		if !ok || err != nil {
			return
		}
		f.listed = append(f.listed, leaseTTL{l.ID, ttlOf(l)})
	}
}

func (f *ttlFinder) close() {
	if f.stopList != nil {
		f.stopList()
	}
}

func (f *ttlFinder) fillFromCache(p *kvfile.Pair) (found bool) {
	if i, found := slices.BinarySearchFunc(f.listed, p.Lease, func(l leaseTTL, id uint64) int { return cmp.Compare(l.id, id) }); found {
		p.TTL = f.listed[i].ttl
		return true
	}
	p.TTL, found = f.shared[p.Lease]
	return found
}

// apply updates a pair with the result of reading its lease. If the lease has ended since the export's
// revision, apply uses the key's current lease instead.
func (f *ttlFinder) apply(ctx context.Context, p *kvfile.Pair, l client.LeaseInfo, err error) error {
	if errors.Is(err, client.ErrLeaseNotFound) {
		var item client.Item
		if item, err = f.c.Get(ctx, string(p.Key)); err == nil && item.Lease == 0 {
			return nil
		} else if err == nil {
			l, err = f.c.LeaseInfo(ctx, item.Lease)
		}
	}
	switch {
	case errors.Is(err, client.ErrPermissionDenied) && !p.ExpiresAt.IsZero():
		f.denied.Store(true)
		return nil
	case err != nil && !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrLeaseNotFound):
		return err
	}
	if p.TTL = ttlOf(l); p.ExpiresAt.IsZero() {
		p.ExpiresAt = cmp.Or(l.ExpiresAt, time.Now().Add(l.Remaining).Truncate(time.Millisecond))
	}
	return nil
}
