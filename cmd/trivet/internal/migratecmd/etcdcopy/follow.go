package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Follow copies changes as they happen. When ctx is canceled, it completes the write in flight, which might
// otherwise be applied after verification, and returns nil. The latest changes may then still be missing.
func (c *Copier) Follow(ctx context.Context) error {
	for {
		if err := c.watch(ctx); !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
		if _, _, err := c.reconcile(context.WithoutCancel(ctx), nil); err != nil {
			return err
		}
	}
}

func (c *Copier) watch(ctx context.Context) error {
	writes := context.WithoutCancel(ctx)
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	start, end := c.keyRange()
	for r := range c.From.Watch(ctx, start, end, clientv3.WithRev(c.revision+1)) {
		if err := r.Err(); err != nil && ctx.Err() == nil {
			return fmt.Errorf("watching: %w", err)
		}
		for events := range slices.Chunk(r.Events, maxBatchOps) {
			if ctx.Err() != nil {
				return nil
			}
			if err := c.apply(writes, events); err != nil {
				return err
			}
		}
	}
	if ctx.Err() == nil {
		return errors.New("the watch was closed")
	}
	return nil
}

func (c *Copier) apply(ctx context.Context, events []*clientv3.Event) error {
	kvs := make([]*mvccpb.KeyValue, len(events))
	for i, e := range events {
		kvs[i] = e.Kv
	}
	expired, err := c.copyLeases(ctx, kvs)
	if err != nil {
		return err
	}
	for _, e := range events {
		key := string(e.Kv.Key)
		if err := c.checkKey(key); err != nil {
			return err
		}
		switch revision, exists := c.copied[key]; {
		case e.Kv.ModRevision <= revision: // the copy has read this version or a later one
		case e.Type == mvccpb.Event_DELETE:
			err = c.enqueue(ctx, change{key: key, remove: true})
		case expired[e.Kv.Lease]: // the lease has expired, so a later event deletes or replaces the key
		default:
			// Overwriting a key that only the destination had would keep its old creation revision.
			err = c.enqueue(ctx, change{key: key, remove: c.Merge && !exists, put: e.Kv, create: !exists})
		}
		if err != nil {
			return err
		}
	}
	return c.flush(ctx)
}
