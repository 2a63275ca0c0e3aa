package etcdcopy

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// entry describes a key of the source, without its value.
type entry struct {
	key                    string
	fromCreated, toCreated int64 // creation revisions; toCreated is zero if the destination lacks the key
	bytes                  int32 // size of the key and its value
	equal                  bool  // the destination has the same value and lease
	create                 bool  // the key must be created, or re-created to restore the order
}

// difference is what the destination needs in order to match the source.
type difference struct {
	Summary
	writes  []entry                     // in creation order
	deletes map[string]clientv3.LeaseID // copied keys that the source no longer has, with their leases
}

// compare reads both clusters in key order. It copies the leases that it finds, but writes no keys.
func (c *Copier) compare(ctx context.Context) (*difference, error) {
	revision, err := c.SourceRevision(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the source: %w", err)
	}
	d := &difference{Revision: revision, deletes: map[string]clientv3.LeaseID{}}
	entries := make([]entry, 0, len(c.copied))
	known := slices.Sorted(maps.Keys(c.copied))
	from, to := c.scan(c.From, revision, known), c.scan(c.To, 0, known)
	for {
		if err := c.fillUnexpired(ctx, from); err != nil {
			return nil, err
		}
		if err := to.fill(ctx); err != nil {
			return nil, fmt.Errorf("reading the destination: %w", err)
		}
		src, dst := popLowest(from, to)
		switch {
		case src != nil:
			e, err := c.compareKey(src, dst)
			if err != nil {
				return nil, err
			}
			entries = append(entries, e)
		case dst == nil:
			d.Keys, d.writes = len(entries), planWrites(entries, c.CreateAfter)
			return d, nil
		case c.copied[string(dst.Key)] != 0:
			d.deletes[string(dst.Key)] = clientv3.LeaseID(dst.Lease)
		case c.Merge:
			d.Extra++
		default:
			return nil, fmt.Errorf("%w: key %.64q does not exist in the source", ErrDiverged, dst.Key)
		}
	}
}

// fillUnexpired fills the source's scanner, omitting keys that are about to be deleted because their lease expired.
func (c *Copier) fillUnexpired(ctx context.Context, from *scanner) error {
	for len(from.page) == 0 && from.next != "" {
		if err := from.fill(ctx); err != nil {
			return fmt.Errorf("reading the source: %w", err)
		}
		expired, err := c.copyLeases(ctx, from.page)
		if err != nil {
			return err
		}
		from.page = slices.DeleteFunc(from.page, func(kv *mvccpb.KeyValue) bool { return expired[kv.Lease] })
	}
	return nil
}

// popLowest consumes the lowest key of two filled scanners, and returns each scanner's version of it. src or
// dst is nil if that scanner lacks the key; both are nil at the end of the range.
func popLowest(from, to *scanner) (src, dst *mvccpb.KeyValue) {
	order := 0
	if len(from.page) > 0 && len(to.page) > 0 {
		order = bytes.Compare(from.page[0].Key, to.page[0].Key)
	}
	if len(from.page) > 0 && order <= 0 {
		src = from.pop()
	}
	if len(to.page) > 0 && order >= 0 {
		dst = to.pop()
	}
	return src, dst
}

// compareKey compares a key with its copy, which may be nil.
func (c *Copier) compareKey(src, dst *mvccpb.KeyValue) (entry, error) {
	e := entry{
		key:         string(src.Key),
		fromCreated: src.CreateRevision,
		toCreated:   dst.GetCreateRevision(),
		bytes:       int32(len(src.Key) + len(src.Value)),
		equal:       dst != nil && src.Lease == dst.Lease && bytes.Equal(src.Value, dst.Value),
	}
	if e.equal {
		c.copied[e.key] = src.ModRevision
	} else if c.copied[e.key] == src.ModRevision {
		// The source's key is unchanged since it was copied, so another client changed the copy. Copying the
		// key again would silently discard that write.
		return entry{}, fmt.Errorf("%w: key %.64q was changed or deleted there", ErrDiverged, e.key)
	}
	return e, c.checkKey(e.key)
}

func (c *Copier) checkKey(key string) error {
	if c.MaxKeyBytes > 0 && len(key) > c.MaxKeyBytes {
		return fmt.Errorf("the key starting with %.64q is %d bytes long, but the limit is %d: rename or delete it, or exclude it with --prefix",
			key, len(key), c.MaxKeyBytes)
	}
	return nil
}

// planWrites sorts entries by creation, in place, and returns those that must be written.
//
// A key in the destination is in order if it was created after floor and after the copies of all older keys.
// Creating a key makes it the newest, so every younger key must then be created too. Keys from one transaction
// have no order among them.
func planWrites(entries []entry, floor int64) []entry {
	slices.SortFunc(entries, func(a, b entry) int {
		if a.fromCreated != b.fromCreated {
			return cmp.Compare(a.fromCreated, b.fromCreated)
		}
		return cmp.Compare(a.key, b.key)
	})
	newest := floor
	for i := range entries {
		e := &entries[i]
		if i > 0 && e.fromCreated > entries[i-1].fromCreated {
			floor = newest
		}
		newest = max(newest, e.toCreated)
		if e.toCreated <= floor {
			e.create, newest = true, math.MaxInt64
		}
	}
	return slices.DeleteFunc(entries, func(e entry) bool { return e.equal && !e.create })
}
