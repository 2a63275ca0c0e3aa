package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	// ErrSourceBusy means that the source kept changing during verification, or changed after it.
	ErrSourceBusy = errors.New("the source is still being written to")
	// ErrDiverged means that the destination contains a change that the Copier did not make.
	ErrDiverged = errors.New("the destination was modified during the copy")
)

// maxPasses is the number of comparisons that reconcile tries if the source is compacted, and the minimum
// number that Verify makes before it returns ErrSourceBusy.
const maxPasses = 5

// Copier copies the keys with a prefix from one cluster to another. It is not safe for concurrent use. After an
// error, only Close may be called.
type Copier struct {
	From, To *clientv3.Client
	Prefix   string
	// Merge allows the destination to have other keys with the prefix.
	Merge bool
	// MaxKeyBytes is the destination's maximum key length. Zero means no limit.
	MaxKeyBytes int
	// CreateAfter, if not zero, is a past revision of the destination. Keys that were created there at or before it
	// are re-created, even if they already match the source.
	CreateAfter int64
	// PutOrdered, if not nil, writes keys to the destination in one round trip, at strictly increasing
	// revisions. If it is nil or fails, the Copier uses the etcd API, which needs a round trip for each
	// revision.
	PutOrdered func(context.Context, []*mvccpb.KeyValue) error

	revision int64            // the source's revision at the latest comparison
	copied   map[string]int64 // the source's modification revision of each key that is copied or in batch
	batch    batch

	mu     sync.Mutex                              // guards leases, which are copied concurrently
	leases map[clientv3.LeaseID]context.CancelFunc // stops the keep-alive in the destination
}

// Summary describes the result of a comparison, once its differences have been written.
type Summary struct {
	Revision int64 // the source's revision at the comparison
	Keys     int   // number of keys in the source
	Extra    int   // number of keys that only the destination has
}

// Copy copies the source's current keys. After each batch, it calls progress with the number of keys written so
// far and the number to write.
func (c *Copier) Copy(ctx context.Context, progress func(done, total int)) (Summary, error) {
	c.leases, c.copied = map[clientv3.LeaseID]context.CancelFunc{}, map[string]int64{}
	summary, _, err := c.reconcile(ctx, progress)
	return summary, err
}

// Verify copies the remaining changes, and returns once a comparison finds the same keys, values, leases and
// creation order in both clusters. It returns ErrSourceBusy if the source still changes after the grace period.
func (c *Copier) Verify(ctx context.Context, grace time.Duration) (Summary, error) {
	deadline := time.Now().Add(grace)
	for pass, matchedBefore := 1, false; ; pass++ {
		summary, matched, err := c.reconcile(ctx, nil)
		if err != nil {
			return Summary{}, err
		}
		if matched {
			// The source's revision also advances when a lease expires or a key outside the prefix changes. A
			// second consecutive match distinguishes those cases from a write that this comparison missed.
			if revision, err := c.SourceRevision(ctx); err != nil || revision == summary.Revision || matchedBefore {
				return summary, err
			}
		} else if pass >= maxPasses && !time.Now().Before(deadline) {
			return Summary{}, ErrSourceBusy
		}
		matchedBefore = matched
	}
}

// reconcile compares the clusters and writes the difference. matched reports whether there was no difference.
// Keys whose leases have expired in the source do not count, because leases keep expiring after the
// applications have stopped.
func (c *Copier) reconcile(ctx context.Context, progress func(done, total int)) (_ Summary, matched bool, err error) {
	d, err := c.compare(ctx)
	for pass := 1; errors.Is(err, rpctypes.ErrCompacted) && pass < maxPasses; pass++ {
		d, err = c.compare(ctx)
	}
	if err != nil {
		return Summary{}, false, err
	}
	matched = len(d.writes) == 0
	for key, lease := range d.deletes {
		if matched = matched && lease != clientv3.NoLease; matched {
			if matched, _, err = c.expired(ctx, lease); err != nil {
				return Summary{}, false, err
			}
		}
		if err := c.enqueue(ctx, change{key: key, remove: true}); err != nil {
			return Summary{}, false, err
		}
	}
	for done := 0; done < len(d.writes); {
		entries := firstBatch(d.writes[done:])
		if err := c.copyEntries(ctx, entries); err != nil {
			return Summary{}, false, err
		}
		if done += len(entries); progress != nil {
			progress(done, len(d.writes))
		}
	}
	c.revision = d.Revision
	return d.Summary, matched, c.flush(ctx)
}

// firstBatch returns the leading entries that fit into one batch, and at least one.
func firstBatch(entries []entry) []entry {
	size := 0
	for i, e := range entries {
		if size += int(e.bytes); i == maxBatchOps || i > 0 && size > maxBatchBytes {
			return entries[:i]
		}
	}
	return entries
}

// copyEntries writes the entries in order. It reads their latest values, not those that were compared, so that a
// long copy survives a compaction of the source.
func (c *Copier) copyEntries(ctx context.Context, entries []entry) error {
	kvs, err := c.fetch(ctx, entries)
	if err != nil {
		return fmt.Errorf("reading the source: %w", err)
	}
	expired, err := c.copyLeases(ctx, kvs)
	if err != nil {
		return err
	}
	for i, e := range entries {
		kv, exists := kvs[i], e.toCreated != 0
		ch := change{key: e.key, remove: exists && e.create, put: kv, create: e.create}
		if kv == nil || kv.CreateRevision != e.fromCreated || expired[kv.Lease] {
			// The key was deleted, or its lease expired, after the comparison. If it was also re-created, it
			// belongs later in the creation order.
			ch = change{key: e.key, remove: exists}
		}
		if err := c.enqueue(ctx, ch); err != nil {
			return err
		}
	}
	return c.flush(ctx)
}
