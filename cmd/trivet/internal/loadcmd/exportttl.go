package loadcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
)

// lookUpExpiry sets the TTL and the expiry time of the pairs that have a lease. A stream lacks both if the lease has
// ended since the export's revision, or if the member does not know the time.
func lookUpExpiry(ctx context.Context, c *client.Client, pairs []kvfile.Pair) error {
	attached := map[uint64][]*kvfile.Pair{}
	for i := range pairs {
		if p := &pairs[i]; p.Lease != 0 {
			attached[p.Lease] = append(attached[p.Lease], p)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lookupRequests)
	for id, pairs := range attached {
		group.Go(func() error {
			l, err := c.LeaseInfo(ctx, id)
			for _, p := range pairs {
				if err := setExpiry(ctx, c, p, l, err); err != nil {
					return fmt.Errorf("reading the TTL of %.200q: %w", p.Key, err)
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// setExpiry updates a pair with the result of reading its lease. If the lease has ended since the export's
// revision, it uses the key's current lease instead.
func setExpiry(ctx context.Context, c *client.Client, p *kvfile.Pair, l client.LeaseInfo, err error) error {
	if errors.Is(err, client.ErrLeaseNotFound) {
		var item client.Item
		if item, err = c.Get(ctx, string(p.Key)); err == nil && item.Lease == 0 {
			return nil
		} else if err == nil {
			l, err = c.LeaseInfo(ctx, item.Lease)
		}
	}
	if err != nil && !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrLeaseNotFound) {
		return err
	}
	if l.ExpiresAt.IsZero() && l.Lock == "" && l.Pool == "" { // a load can recreate no other lease as a TTL
		p.TTL, p.RealTime = l.TTL, !l.Deadline.IsZero()
	}
	p.ExpiresAt = cmp.Or(l.ExpiresAt, time.Now().Add(l.Remaining).Truncate(time.Millisecond))
	return nil
}
