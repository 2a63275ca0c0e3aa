package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// opsTogether is the most operations that etcd takes in one txn, and bytesTogether about how many bytes go into one.
	opsTogether   = 128
	bytesTogether = 512 << 10
	// retries is how often a write is tried while no member takes it, and retryPause the pause between.
	retries    = 20
	retryPause = 250 * time.Millisecond
)

// Copier copies the keys with a prefix from one cluster to another. Its methods are called one after the other.
type Copier struct {
	From, To *clientv3.Client
	Prefix   string
	// MaxKeyBytes is the longest key that the new cluster takes; 0 for any.
	MaxKeyBytes int

	// leases has the leases that were made in the new cluster. They are kept alive until End.
	leases map[clientv3.LeaseID]context.CancelFunc
	mu     sync.Mutex // for leases, while HandOver copies several at a time
	batch  []clientv3.Op
	keys   map[string]bool // of batch
	bytes  int
	// next is the first revision that was not copied yet.
	next atomic.Int64
}

// Revision returns the revision up to which everything was copied.
func (c *Copier) Revision() int64 { return c.next.Load() - 1 }

// all returns the key and the option of a request for all keys that are copied.
func (c *Copier) all() (string, clientv3.OpOption) {
	if c.Prefix == "" {
		return "\x00", clientv3.WithFromKey()
	}
	return c.Prefix, clientv3.WithPrefix()
}

// Count returns how many keys a cluster has, and its revision.
func (c *Copier) Count(ctx context.Context, of *clientv3.Client) (keys, revision int64, err error) {
	first, rest := c.all()
	r, err := of.Get(ctx, first, rest, clientv3.WithCountOnly())
	if err != nil {
		return 0, 0, err
	}
	return r.Count, r.Header.Revision, nil
}

// Copy copies all keys as they are now. told is called after each part, with how many keys were copied of how many.
func (c *Copier) Copy(ctx context.Context, told func(done, all int64)) error {
	c.leases, c.keys = map[clientv3.LeaseID]context.CancelFunc{}, map[string]bool{}
	total, revision, err := c.Count(ctx, c.From)
	if err != nil {
		return err
	}
	first, rest := c.all()
	end := clientv3.OpGet(first, rest).RangeBytes()
	done, limit := int64(0), int64(opsTogether)
	for key := first; ; {
		page, err := c.From.Get(ctx, key, clientv3.WithRange(string(end)), clientv3.WithRev(revision), clientv3.WithLimit(limit))
		if err != nil {
			return fmt.Errorf("reading: %w", err)
		}
		size := 0
		for _, kv := range page.Kvs {
			size += len(kv.Key) + len(kv.Value)
			if err := c.put(ctx, kv); err != nil {
				return err
			}
		}
		if err := c.flush(ctx); err != nil {
			return err
		}
		done += int64(len(page.Kvs))
		told(done, total)
		if !page.More || len(page.Kvs) == 0 {
			break
		}
		key = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		// Pages of about the same size, whatever the values are.
		limit = max(1, min(10_000, limit*4*bytesTogether/int64(max(size, 1))))
	}
	c.next.Store(revision + 1)
	return nil
}

// put adds a key to the batch. A key whose lease has ended meanwhile is left out: it is about to be deleted.
func (c *Copier) put(ctx context.Context, kv *mvccpb.KeyValue) error {
	if c.MaxKeyBytes > 0 && len(kv.Key) > c.MaxKeyBytes {
		return fmt.Errorf("the key that begins with %.64q has %d bytes, and may have %d: shorten or delete it, or copy other keys with --prefix",
			kv.Key, len(kv.Key), c.MaxKeyBytes)
	}
	var options []clientv3.OpOption
	if kv.Lease != 0 {
		ended, err := c.keepLease(ctx, clientv3.LeaseID(kv.Lease))
		if errors.Is(err, rpctypes.ErrLeaseTTLTooLarge) {
			return fmt.Errorf("the key %.64q has a lease of more years than the new cluster grants (Trivet: ten): put it with a shorter lease or none, or copy other keys with --prefix", kv.Key)
		}
		if ended || err != nil {
			return err
		}
		options = append(options, clientv3.WithLease(clientv3.LeaseID(kv.Lease)))
	}
	return c.add(ctx, string(kv.Key), len(kv.Key)+len(kv.Value), clientv3.OpPut(string(kv.Key), string(kv.Value), options...))
}

// add adds an operation to the batch. A txn writes a key only once.
func (c *Copier) add(ctx context.Context, key string, bytes int, op clientv3.Op) error {
	if len(c.batch) > 0 && (len(c.batch) == opsTogether || c.bytes+bytes > bytesTogether || c.keys[key]) {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	c.batch, c.keys[key] = append(c.batch, op), true
	c.bytes += bytes
	return nil
}

// flush writes the batch. Writing it twice does no harm, so it is tried again while no member takes it.
func (c *Copier) flush(ctx context.Context) error {
	if len(c.batch) == 0 {
		return nil
	}
	err := retry(ctx, func() error {
		_, err := c.To.Txn(ctx).Then(c.batch...).Commit()
		return err
	})
	if err != nil {
		return fmt.Errorf("writing %q and what follows: %w", c.batch[0].KeyBytes(), err)
	}
	c.batch, c.bytes = c.batch[:0], 0
	clear(c.keys)
	return nil
}

func retry(ctx context.Context, f func() error) error {
	for try := 1; ; try++ {
		err := f()
		code := status.Code(err)
		if known := (rpctypes.EtcdError{}); errors.As(err, &known) {
			code = known.Code()
		}
		if code != codes.Unavailable || try == retries {
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Follow copies changes as they are made, until ctx ends. An error other than ctx's is final.
func (c *Copier) Follow(ctx context.Context) error {
	first, rest := c.all()
	changes := c.From.Watch(clientv3.WithRequireLeader(ctx), first, rest, clientv3.WithRev(c.next.Load()), clientv3.WithProgressNotify())
	for r := range changes {
		switch {
		case r.CompactRevision != 0:
			return fmt.Errorf("the history after revision %d was compacted before it was copied: begin again", c.Revision())
		case r.Err() != nil:
			return fmt.Errorf("watching: %w", r.Err())
		}
		for _, e := range r.Events {
			var err error
			if e.Type == mvccpb.Event_DELETE {
				err = c.add(ctx, string(e.Kv.Key), len(e.Kv.Key), clientv3.OpDelete(string(e.Kv.Key)))
			} else {
				err = c.put(ctx, e.Kv)
			}
			if err != nil {
				return err
			}
		}
		if err := c.flush(ctx); err != nil {
			return err
		}
		if n := len(r.Events); n > 0 { // there may be more up to the revision of the header
			c.next.Store(r.Events[n-1].Kv.ModRevision + 1)
		} else if r.IsProgressNotify() {
			c.next.Store(r.Header.Revision + 1)
		}
	}
	return ctx.Err()
}

// Behind returns how many revisions were not copied yet.
func (c *Copier) Behind(ctx context.Context) (int64, error) {
	_, revision, err := c.Count(ctx, c.From)
	if err != nil {
		return 0, err
	}
	if behind := revision - c.Revision(); behind > 0 {
		// Revisions that changed other keys count too, until the watch says so.
		return behind, c.From.RequestProgress(clientv3.WithRequireLeader(ctx))
	}
	return 0, nil
}
