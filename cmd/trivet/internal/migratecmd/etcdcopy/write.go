package etcdcopy

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	maxBatchOps   = 128       // etcd's default --max-txn-ops
	maxBatchBytes = 512 << 10 // a larger key-value pair is written alone
)

// change is a delete, a put, or a delete followed by a put.
type change struct {
	key    string
	remove bool
	put    *mvccpb.KeyValue // as read from the source; may be nil
	create bool             // the put creates the key
}

// batch holds pending changes to distinct keys.
type batch struct {
	changes []change
	bytes   int
}

// enqueue adds a change to the batch, flushing it first if necessary.
func (c *Copier) enqueue(ctx context.Context, ch change) error {
	b, size := &c.batch, len(ch.key)+len(ch.put.GetValue())
	sameKey := func(other change) bool { return other.key == ch.key }
	if len(b.changes) == maxBatchOps || b.bytes+size > maxBatchBytes || slices.ContainsFunc(b.changes, sameKey) {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	b.changes, b.bytes = append(b.changes, ch), b.bytes+size
	if ch.put != nil {
		c.copied[ch.key] = ch.put.ModRevision
	} else {
		delete(c.copied, ch.key)
	}
	return nil
}

func (c *Copier) flush(ctx context.Context) error {
	changes := c.batch.changes
	c.batch = batch{changes: changes[:0]}
	if err := c.write(ctx, changes); err != nil {
		return fmt.Errorf("writing the batch that starts with key %.64q: %w", changes[0].key, err)
	}
	return nil
}

// write applies the deletes, and then the puts in order.
func (c *Copier) write(ctx context.Context, changes []change) error {
	if err := c.deleteIf(ctx, changes, func(ch change) bool { return ch.remove }); err != nil {
		return err
	}
	txns := splitByCreation(changes)
	if c.PutOrdered != nil && len(txns) > 1 {
		if c.PutOrdered(ctx, slices.Concat(txns...)) == nil {
			return nil
		}
		// Any subset of the keys may have been created, in any order.
		if err := c.deleteIf(ctx, changes, func(ch change) bool { return ch.create }); err != nil {
			return err
		}
	}
	for _, kvs := range txns {
		ops := make([]clientv3.Op, len(kvs))
		for i, kv := range kvs {
			ops[i] = clientv3.OpPut(string(kv.Key), string(kv.Value), clientv3.WithLease(clientv3.LeaseID(kv.Lease)))
		}
		if _, err := commit(ctx, c.To, ops); err != nil {
			return err
		}
	}
	return nil
}

// splitByCreation groups the puts into transactions. A transaction has a single revision, so it may create several
// keys only if the source also created them together.
func splitByCreation(changes []change) (txns [][]*mvccpb.KeyValue) {
	var created int64 // the source's creation revision of the last key created so far
	for _, ch := range changes {
		if ch.put == nil {
			continue
		}
		if len(txns) == 0 || ch.create && created != 0 && ch.put.CreateRevision != created {
			txns = append(txns, nil)
		}
		if ch.create {
			created = ch.put.CreateRevision
		}
		txns[len(txns)-1] = append(txns[len(txns)-1], ch.put)
	}
	return txns
}

func (c *Copier) deleteIf(ctx context.Context, changes []change, selected func(change) bool) (err error) {
	var ops []clientv3.Op
	for _, ch := range changes {
		if selected(ch) {
			ops = append(ops, clientv3.OpDelete(ch.key))
		}
	}
	if len(ops) > 0 {
		_, err = commit(ctx, c.To, ops)
	}
	return err
}

func commit(ctx context.Context, cluster *clientv3.Client, ops []clientv3.Op) (*clientv3.TxnResponse, error) {
	return retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return cluster.Txn(ctx).Then(ops...).Commit()
	})
}
