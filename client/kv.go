package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"trivet/internal/trivetpb"
)

// Item is a key with its value and metadata at some revision. The fields have the same meaning as
// in etcd.
type Item struct {
	// Key may contain arbitrary bytes.
	Key string
	// Value is owned by the caller, except in a watch. It is nil only if values were omitted with KeysOnly, or
	// in a watch's EventDelete.
	Value []byte
	// CreateRevision is the revision at which the key was most recently created.
	CreateRevision uint64
	// ModRevision is the revision of the last write to the key.
	ModRevision uint64
	// Version is the number of writes since the key was created, starting at 1.
	Version uint64
	// Lease is the ID of the lease that the key is attached to, or 0.
	Lease uint64
	// Evictable reports whether the cluster may delete the key to make room.
	Evictable bool
}

// PutResult is the result of a put.
type PutResult struct {
	// Revision is the revision created by the write, which is the key's new ModRevision.
	Revision uint64
	// Version is the key's new version.
	Version uint64
	// Created reports whether the write created the key.
	Created bool
	// Prev is the previous item if WithPrev was given and the key existed, and nil otherwise.
	Prev *Item
	// Replayed reports whether the cluster returned the cached result of a write that it had already applied:
	// an earlier write with the same idempotency key, or an earlier attempt of this call.
	Replayed bool
}

// DeleteResult is the result of a delete.
type DeleteResult struct {
	// Revision is the revision created by the write, or the current revision if nothing was
	// deleted.
	Revision uint64
	// Deleted is the number of deleted keys.
	Deleted uint64
	// Prev holds the deleted items if WithPrev was given.
	Prev []Item
	// Replayed has the same meaning as in PutResult.
	Replayed bool
}

// Get returns the item for a key, or [ErrNotFound] if the key does not exist. With AtRevision, it
// may also return [ErrCompacted] or [ErrFutureRevision].
func (c *Client) Get(ctx context.Context, key string, opts ...GetOption) (Item, error) {
	p := paramsOf(opts, GetOption.toGet)
	if p.hasRevision {
		return c.getAt(ctx, key, p)
	}
	a := c.newCall(getCall, false)
	a.key = key
	fresh, e := p.freshness(a.name, c.Revision())
	if e == nil {
		e = a.checkKey()
	}
	if e == nil {
		a.encodeGet(key)
		e = c.readBatcher(fresh).do(ctx, a)
	}
	if e != nil {
		return Item{}, e
	}
	it := a.result.GetGet().Item
	if it == nil {
		e = (&request{op: a.name()}).errorOfProblem(&trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND}, a.node)
		a.free()
		return Item{}, e
	}
	item := Item{
		Key: key, Value: it.Value, CreateRevision: it.CreateRevision, ModRevision: it.ModRevision,
		Version: it.Version, Lease: it.Lease, Evictable: it.Evictable,
	}
	if item.Value == nil {
		item.Value = []byte{}
	}
	a.free()
	return item, nil
}

// checkKey validates the call's key.
func (a *call) checkKey() *Error {
	if len(a.key) > 0 && len(a.key) <= maxKeyBytes {
		return nil // avoids formatting the call's name
	}
	return checkKey(a.name(), a.key)
}

// getAt is Get at a past revision. It is not batched.
func (c *Client) getAt(ctx context.Context, key string, p *params) (Item, error) {
	op := "get " + quoteShort(key)
	r := &request{op: op, method: http.MethodGet, path: keyPath(key), header: http.Header{"Accept": {octetStream}}}
	if e := firstOf(checkKey(op, key), p.addRead(op, c.Revision(), &r.query)); e != nil {
		return Item{}, e
	}
	var item Item
	r.decode = func(a *response) (err error) {
		item, err = itemOfHeaders(key, a)
		return err
	}
	if err := c.do(ctx, r); err != nil {
		return Item{}, err
	}
	return item, nil
}

// itemOfHeaders builds an item from a raw value and its response headers.
func itemOfHeaders(key string, a *response) (Item, error) {
	if a.status != http.StatusOK || a.mediaType != octetStream {
		return Item{}, errors.New("expected a raw value")
	}
	it := Item{Key: key, Value: a.body}
	if it.Value == nil {
		it.Value = []byte{}
	}
	it.Evictable = a.header.Get("Trivet-Evictable") == "true"
	tag := strings.TrimSuffix(strings.TrimPrefix(a.header.Get("ETag"), `"`), `"`)
	for _, f := range []struct {
		name, text string
		into       *uint64
	}{
		{"ETag", tag, &it.ModRevision},
		{"Trivet-Create-Revision", a.header.Get("Trivet-Create-Revision"), &it.CreateRevision},
		{"Trivet-Version", a.header.Get("Trivet-Version"), &it.Version},
		{"Trivet-Lease", a.header.Get("Trivet-Lease"), &it.Lease},
	} {
		var err error
		if *f.into, err = strconv.ParseUint(f.text, 10, 64); err != nil {
			return Item{}, fmt.Errorf("the header %s is missing or malformed", f.name)
		}
	}
	return it, nil
}

// Put sets the value of a key. It neither modifies nor retains value.
//
// Put returns [ErrConflict] if a precondition fails, [ErrGuardFailed] if a guard fails, [ErrLeaseNotFound] if
// the lease does not exist, [ErrTooLarge] if the value exceeds the cluster's limit, and [ErrQuota] if the quota
// of the store or of a prefix would be exceeded.
func (c *Client) Put(ctx context.Context, key string, value []byte, opts ...PutOption) (PutResult, error) {
	p := paramsOf(opts, PutOption.toPut)
	if p.hasIdempotencyKey || len(value) > batchBytes {
		return c.putUnbatched(ctx, key, value, p)
	}
	a := c.newCall(putCall, true)
	a.key = key
	if e := a.checkKey(); e != nil {
		return PutResult{}, e
	}
	if p.hasLease || p.hasTTL || p.ttlPauses || p.hasExpiresAt || len(p.guards) > 0 || p.condition.kind == contradictory {
		if e := firstOf(p.checkLease(a.name()), p.checkGuards(a.name())); e != nil {
			return PutResult{}, e
		}
	}
	a.encodePut(key, value, p)
	if e := c.batchers.writes.do(ctx, a); e != nil {
		return PutResult{}, e
	}
	c.caches.wroteKey(key, a.timeline, a.result.Revision)
	put := putResultOf(a.result)
	a.free()
	return put, nil
}

// Delete deletes a key. If the key does not exist, it succeeds with DeleteResult.Deleted set to 0,
// unless a precondition fails with [ErrConflict].
func (c *Client) Delete(ctx context.Context, key string, opts ...DeleteOption) (DeleteResult, error) {
	p := paramsOf(opts, DeleteOption.toDelete)
	op := "delete " + quoteShort(key)
	if p.condition.kind == ifAbsent {
		return DeleteResult{}, refusal(op, trivetpb.Code_BAD_REQUEST, "IfRevision(0) is invalid for a delete")
	}
	if p.hasIdempotencyKey {
		return c.deleteKeyed(ctx, op, Op{kind: opDelete, key: key, params: p})
	}
	a := c.newCall(deleteCall, true)
	a.key = key
	if e := firstOf(a.checkKey(), p.checkGuards(op)); e != nil {
		return DeleteResult{}, e
	}
	return c.delete(ctx, a, &trivetpb.DeleteOp{Key: []byte(key), Prev: p.prev, Precondition: p.condition.proto()}, p)
}

// DeleteRange atomically deletes all keys in a range.
func (c *Client) DeleteRange(ctx context.Context, keys KeyRange, opts ...WriteOption) (DeleteResult, error) {
	op := "delete " + keys.String()
	p := paramsOf(opts, WriteOption.toWrite)
	if p.hasIdempotencyKey {
		return c.deleteKeyed(ctx, op, Op{kind: opDeleteRange, keys: keys, params: p})
	}
	a := c.newCall(deleteRangeCall, true)
	a.keys = keys
	if e := firstOf(keys.check(op, true), p.checkGuards(op)); e != nil {
		return DeleteResult{}, e
	}
	return c.delete(ctx, a, &trivetpb.DeleteOp{Range: keys.proto()}, p)
}

// deleteKeyed sends a deletion that has an idempotency key.
func (c *Client) deleteKeyed(ctx context.Context, name string, op Op) (DeleteResult, error) {
	result, err := c.write(ctx, deleteCall, name, op, op.params)
	if err != nil {
		return DeleteResult{}, err
	}
	return deleteResultOf(result), nil
}

// delete sends a deletion in a batch.
func (c *Client) delete(ctx context.Context, a *call, op *trivetpb.DeleteOp, p *params) (DeleteResult, error) {
	a.encodeOp(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: op}}, p.guards)
	if e := c.batchers.writes.do(ctx, a); e != nil {
		return DeleteResult{}, e
	}
	if a.kind == deleteRangeCall {
		c.caches.wroteKeys(a.keys, a.timeline, a.result.Revision)
	} else {
		c.caches.wroteKey(a.key, a.timeline, a.result.Revision)
	}
	deleted := deleteResultOf(a.result)
	a.free()
	return deleted, nil
}

// Add atomically adds delta to the integer stored at key and returns the new value. A missing key
// counts as 0. The integer is stored as decimal text, which Get and Put can access. Add returns
// [ErrNotANumber] if the value is not an integer, and [ErrOverflow] if the result is out of range.
func (c *Client) Add(ctx context.Context, key string, delta int64, opts ...WriteOption) (int64, error) {
	p := paramsOf(opts, WriteOption.toWrite)
	if p.hasIdempotencyKey {
		result, err := c.write(ctx, addCall, "add to "+quoteShort(key), OpAdd(key, delta), p)
		return result.GetAdd().GetValue(), err
	}
	a := c.newCall(addCall, true)
	a.key = key
	if e := firstOf(a.checkKey(), p.checkGuards(a.name())); e != nil {
		return 0, e
	}
	a.encodeOp(&trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte(key), Delta: delta}}}, p.guards)
	if e := c.batchers.writes.do(ctx, a); e != nil {
		return 0, e
	}
	c.caches.wroteKey(key, a.timeline, a.result.Revision)
	sum := a.result.GetAdd().Value
	a.free()
	return sum, nil
}

// checkKey rejects an empty or oversized key.
func checkKey(op, key string) *Error {
	switch {
	case key == "":
		return refusal(op, trivetpb.Code_BAD_KEY, "the key is empty")
	case len(key) > maxKeyBytes:
		return refusal(op, trivetpb.Code_BAD_KEY, "key is %d bytes long; the maximum is %d", len(key), maxKeyBytes)
	}
	return nil
}

// firstOf returns the first error that is not nil.
func firstOf(errs ...*Error) *Error {
	for _, e := range errs {
		if e != nil {
			return e
		}
	}
	return nil
}
