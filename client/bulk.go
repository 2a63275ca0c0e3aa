package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"trivet/internal/jsondoc"
	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
)

const (
	// maxGroupKeys is the number of keys that fit in a transaction. Each takes three of the 512 nested elements.
	maxGroupKeys = 170
	// groupBytes is the approximate size in bytes at which a group ends early.
	groupBytes = batchBytes / 2
	// maxGroupsInFlight hides the latency of a commit, and still leaves room in the log for other writers.
	maxGroupsInFlight = 4
)

type (
	// BulkOption is an option for PatchAll and DeleteAll: [Conditions] or OnProgress.
	BulkOption interface{ toBulk(*bulkChange) }
	// ProgressOption is accepted by PatchAll and DeleteAll.
	ProgressOption struct{ report func(changed uint64) }
)

func (o ProgressOption) toBulk(b *bulkChange) { b.report = o.report }

func (w Conditions) toBulk(b *bulkChange) {
	if w.empty() {
		w.invalid = errors.New("where has no conditions; leave it out to change every key under the prefix")
	}
	b.where = b.where.with(w)
}

// OnProgress calls report after each commit with the number of documents that have been changed so far. It runs on
// the calling goroutine.
func OnProgress(report func(changed uint64)) ProgressOption { return ProgressOption{report} }

// PatchAll applies a JSON merge patch, as in [Client.Patch], to each document under a prefix that meets the
// conditions of [Where], or to all if none are given. It returns the number of documents that it has patched.
//
// The call is not atomic. It commits the matches in groups, up to the key that was last when it began, and checks
// each document's conditions again in the commit. A document that matches throughout is patched once, none is patched
// while it does not match, and concurrent changes to other fields are preserved.
//
// A deadline of ctx limits the whole call. Without one, Config.Timeout applies to each request.
//
// After an error, the documents that were counted stay changed, and the call can be repeated. Error.Key is the
// document that could not be changed, if there is one. Error.Outcome concerns only the group that failed.
//
// PatchAll returns [ErrBadRequest] for an empty patch, for the zero Conditions, for an empty prefix, and for one that
// overlaps "queues/" or "pools/". It needs feature level 14.
func (c *Client) PatchAll(ctx context.Context, prefix string, patch []byte, opts ...BulkOption) (uint64, error) {
	b := &bulkChange{c: c, name: "patch all under " + quoteShort(prefix), prefix: prefix, changeBytes: len(patch)}
	if fault := jsondoc.BulkPatchFault(patch); fault != "" {
		return 0, refusal(b.name, trivetpb.Code_BAD_REQUEST, "%s", fault)
	}
	b.change = func(key string) Op { return validPatchOp(key, patch, &noParams) }
	b.patches = true
	return b.run(ctx, opts)
}

// DeleteAll is like [Client.PatchAll], but deletes the matching keys. Unlike [Client.DeleteRange], it is not atomic,
// and the number of keys is not limited.
func (c *Client) DeleteAll(ctx context.Context, prefix string, opts ...BulkOption) (uint64, error) {
	b := &bulkChange{c: c, name: "delete all under " + quoteShort(prefix), prefix: prefix}
	b.change = func(key string) Op { return OpDelete(key) }
	return b.run(ctx, opts)
}

// PatchAll is [Client.PatchAll] for the view's prefix, with a patch as in [View.Patch].
func (v View[T]) PatchAll(ctx context.Context, patch map[string]any, opts ...BulkOption) (uint64, error) {
	text, e := v.encodePatch("", patch)
	if e != nil {
		return 0, e
	}
	return v.c.PatchAll(ctx, v.prefix, text, opts...)
}

// DeleteAll is [Client.DeleteAll] for the view's prefix.
func (v View[T]) DeleteAll(ctx context.Context, opts ...BulkOption) (uint64, error) {
	return v.c.DeleteAll(ctx, v.prefix, opts...)
}

// bulkChange is one call of PatchAll or DeleteAll.
type bulkChange struct {
	c            *Client
	name, prefix string
	where        Conditions
	report       func(changed uint64)
	// change returns the operation for a key, whose size is changeBytes plus that of the key.
	change      func(key string) Op
	changeBytes int
	patches     bool
	// groupKeys is the maximum size of a group. Commits lower it when the member refuses a group as too large.
	groupKeys atomic.Int64

	// The calling goroutine owns the remaining fields. results has room for every group in flight.
	results  chan groupResult
	inFlight int
	changed  uint64
	err      error
}

type groupResult struct {
	changed uint64
	err     error
}

func (b *bulkChange) run(ctx context.Context, opts []BulkOption) (uint64, error) {
	for _, o := range opts {
		o.toBulk(b)
	}
	if e := firstOf(b.checkPrefix(), b.where.check(b.name)); e != nil {
		return 0, e
	}
	b.groupKeys.Store(maxGroupKeys)
	b.results = make(chan groupResult, maxGroupsInFlight)
	b.fail(b.startGroups(ctx))
	// After a failure, the other groups are not canceled, because their outcome would be unknown.
	for b.inFlight > 0 {
		b.collect()
	}
	if e, ok := b.err.(*Error); ok {
		e.op = b.name
		e.Detail += fmt.Sprintf("; %d documents were changed before this error", b.changed)
	}
	return b.changed, b.err
}

func (b *bulkChange) checkPrefix() *Error {
	if b.prefix == "" {
		return refusal(b.name, trivetpb.Code_BAD_REQUEST, "the prefix is empty, so it would select every key")
	}
	for _, reserved := range []string{queuekey.Prefix, "pools/"} {
		if strings.HasPrefix(b.prefix, reserved) || strings.HasPrefix(reserved, b.prefix) {
			return refusal(b.name, trivetpb.Code_BAD_REQUEST, "the prefix overlaps %s, whose keys the cluster manages", reserved)
		}
	}
	return nil
}

// startGroups lists the matches and starts their commits, until one has failed. It returns the error of a list.
func (b *bulkChange) startGroups(ctx context.Context) error {
	// A fixed end keeps the call from following a writer that appends keys.
	var last string
	err := b.c.list(ctx, Prefix(b.prefix), &params{reverse: true, keysOnly: true, limit: 1, hasLimit: true}, func(it Item) bool {
		last = it.Key
		return false
	})
	if err != nil || last == "" {
		return err
	}
	bytesPerKey := b.changeBytes
	for _, c := range b.where.list {
		bytesPerKey += len(c.Field) + len(c.Operand)
	}
	var group []string
	size := 0
	// With hasAfter, each page reads the current state, so compaction cannot end the list.
	err = b.c.list(ctx, Between(b.prefix, last+"\x00"), &params{where: b.where, keysOnly: true, hasAfter: true}, func(it Item) bool {
		group, size = append(group, it.Key), size+bytesPerKey+2*len(it.Key)
		if int64(len(group)) >= b.groupKeys.Load() || size >= groupBytes {
			b.start(ctx, group)
			group, size = nil, 0
		}
		return b.err == nil
	})
	if err == nil && len(group) > 0 {
		b.start(ctx, group)
	}
	return err
}

// start commits a group in the background once there is room for it, unless another group has failed.
func (b *bulkChange) start(ctx context.Context, keys []string) {
	for b.inFlight == maxGroupsInFlight || len(b.results) > 0 {
		b.collect()
	}
	if b.err != nil {
		return
	}
	b.inFlight++
	go func() {
		changed, err := b.commit(ctx, keys)
		b.results <- groupResult{changed, err}
	}()
}

// collect waits for the result of a group.
func (b *bulkChange) collect() {
	result := <-b.results
	b.inFlight--
	b.changed += result.changed
	b.fail(result.err)
	if b.report != nil && result.err == nil {
		b.report(b.changed)
	}
}

// fail records the first error. An unknown outcome takes precedence, because the count may then be too low.
func (b *bulkChange) fail(err error) {
	if b.err == nil || errors.Is(err, ErrUnknown) && !errors.Is(b.err, ErrUnknown) {
		b.err = err
	}
}

// commit changes the keys that still match, in several transactions if one would be too large.
func (b *bulkChange) commit(ctx context.Context, keys []string) (changed uint64, _ error) {
	txn := b.c.Txn()
	conditions := protos(b.where.list, (*fieldCondition).proto)
	for _, key := range keys {
		matches := Exists(key)
		if len(conditions) > 0 {
			matches = Compare{message: &trivetpb.Compare{Key: []byte(key), Where: conditions}}
		}
		txn.Then(OpTxn(b.c.Txn().If(matches).Then(b.change(key))))
	}
	if b.patches {
		// This never runs, but needs feature level 14. Below it, a patch would replace a value that is not an object.
		txn.Else(OpRequire(keys[0]))
	}
	result, err := txn.Commit(ctx)
	if len(keys) > 1 && errors.Is(err, ErrTooLarge) && !errors.Is(err, ErrUnknown) {
		return b.commitHalves(ctx, keys)
	}
	if e, ok := err.(*Error); ok {
		if e.Key == "" && len(keys) == 1 && errors.Is(e, ErrTooLarge) {
			e.Key = keys[0]
		}
		if e.Key != "" {
			e.nameSubject("key " + quoteShort(e.Key))
		}
		e.Operation = "" // the caller has not written the transaction
	}
	for _, r := range result.Results {
		if r.Txn != nil && r.Txn.Succeeded {
			changed++
		}
	}
	return changed, err
}

func (b *bulkChange) commitHalves(ctx context.Context, keys []string) (changed uint64, _ error) {
	size := (len(keys) + 1) / 2
	b.groupKeys.Store(min(b.groupKeys.Load(), int64(size))) // a lost update only costs another refusal
	for half := range slices.Chunk(keys, size) {
		n, err := b.commit(ctx, half)
		if changed += n; err != nil {
			return changed, err
		}
	}
	return changed, nil
}
