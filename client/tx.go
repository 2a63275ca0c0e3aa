package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"trivet/internal/trivetpb"
)

// Tx records the reads and writes of the function passed to [Client.Update]. It must not be used
// after that function returns. For typed access, see [View.In].
type Tx struct {
	ctx context.Context
	c   *Client
	// read has the items that were read, by key. For a key that did not exist, only Key is set.
	read map[string]Item
	// checks has a comparison for each page that was queried or listed.
	checks []namedRead
	// turn is that of the update, which keeps it across attempts.
	turn *heldTurn
	// ops are the operations to commit, in order.
	ops []Op
	// limit is that of the update, which keeps it across attempts.
	limit *commitLimit
	// record is the key of UpdateOnce's record, if any. Updates do not contend for it, so it gets no turn.
	record string
	// yielded is the total time for which reads have waited to let other updates go first (updateturns.go).
	yielded time.Duration
	// readFailed is set once a read from the cluster has failed for a reason other than a missing key.
	readFailed bool
	// refused is the error of the first write that could not be buffered, or of a failed read. It prevents the commit.
	refused error
	over    bool
}

// namedRead is the comparison that validates a read, and the name of that read's turn (updateturns.go).
type namedRead struct {
	name string
	// query describes the whole query or list. It is empty for a key.
	query string
	Compare
}

var errTxOver = errors.New("trivet: Tx used after its function returned")

// maxUpdateKeys is how many keys an Update may read, and how many operations it may commit: the limits of a
// transaction's comparisons and operations.
const maxUpdateKeys = 512

// Get returns the item for a key, reflecting the earlier writes of this Tx. If the key does not exist, Get returns
// [ErrNotFound], and the commit requires that it still does not exist.
//
// After a patch or an addition, Get reads the key, unless the Tx knows its value, and computes the result. The commit
// then depends on that key. If such a write fails, Get returns the error that the commit would, such as
// [ErrOutOfBounds]. Get cannot read a key that an OpDeleteRange or OpTxn may have written.
//
// An item written in this Tx has only Key and Value set. After any other error than that of a missing key, the update
// writes nothing, even if its function ignores that error.
func (tx *Tx) Get(key string) (Item, error) {
	it, err := tx.get(key)
	switch {
	case err != nil:
		return Item{}, tx.abortOn(err)
	case it.Value == nil:
		return Item{}, (&request{op: "get " + quoteShort(key)}).errorOfProblem(&trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND}, "")
	}
	return it, nil
}

// get is Get, but returns an item with a nil Value for a missing key.
func (tx *Tx) get(key string) (it Item, err error) {
	if e := firstOf(tx.check(false), checkKey("update of "+quoteShort(key), key)); e != nil {
		return Item{}, e
	}
	steps := tx.steps(key)
	if i := slices.IndexFunc(steps, func(op *Op) bool { return op.key == "" }); i >= 0 {
		return Item{}, refusal("update", trivetpb.Code_BAD_REQUEST, "cannot read %s: the result of its %s is not known until the commit", quoteShort(key), steps[i].kind)
	}
	if len(steps) == 0 || !steps[0].setsValue() {
		if it, err = tx.readKey(key); err != nil {
			return Item{}, err
		}
	}
	for _, op := range steps {
		value, p := op.replay(it.Value)
		if p != nil {
			e := (&request{op: "update"}).errorOfProblem(p, "")
			e.Key = key
			e.nameSubject("key " + quoteShort(key))
			return Item{}, e
		}
		it = Item{Key: key, Value: value}
	}
	return it, nil
}

// steps returns the buffered writes that determine the value of a key, in order. They begin with its last put or
// delete, if there is one.
func (tx *Tx) steps(key string) (steps []*Op) {
	end := key + "\x00"
	for i := range tx.ops {
		switch op := &tx.ops[i]; {
		case op.key == key && op.setsValue():
			steps = append(steps[:0], op)
		case op.key == key && !op.reads(), op.key == "" && op.writesWithin(key, end):
			steps = append(steps, op)
		}
	}
	return steps
}

// readKey returns a copy of the item that a key has in the cluster, and makes the commit depend on it.
func (tx *Tx) readKey(key string) (Item, error) {
	it, read := tx.read[key]
	if !read {
		if e := tx.check(tx.reads() >= maxUpdateKeys); e != nil {
			return Item{}, e
		}
		tx.yielded += tx.c.updateTurns.of(key).yield(tx.ctx, key)
		var err error
		it, err = tx.c.Get(tx.ctx, key)
		switch {
		case errors.Is(err, ErrNotFound):
			it = Item{Key: key}
		case err != nil:
			tx.readFailed = true
			return Item{}, err
		}
		tx.read[key] = it
	}
	it.Value = slices.Clone(it.Value)
	return it, nil
}

// reads returns the number of comparisons in the commit.
func (tx *Tx) reads() int { return len(tx.read) + len(tx.checks) }

// Put buffers a copy of value to be written at commit. The write conflicts with concurrent changes
// to the key only if the Tx has read it.
//
// Put returns [ErrBadRequest] for an invalid key or option and [ErrTooLarge] for too many writes. The
// update then fails with that error, unless its function returns another, so the function need not check it.
func (tx *Tx) Put(key string, value []byte, opts ...OpPutOption) error {
	return tx.Do(OpPut(key, append([]byte{}, value...), opts...))
}

// Insert is like Put for a new key. It reads nothing and so causes no conflict. If the key exists at the commit, the
// update fails with [ErrKeyExists], and its function is not called again.
func (tx *Tx) Insert(key string, value []byte, opts ...OpPutOption) error {
	return tx.Do(OpInsert(key, append([]byte{}, value...), opts...))
}

// Require makes the update fail with [ErrNotFound] unless the key exists at the commit, after the earlier writes of
// this Tx. Error.Key names the key. Unlike Get, Require reads nothing and does not conflict with changes to the value.
// It fails like Put.
func (tx *Tx) Require(key string) error { return tx.Do(OpRequire(key)) }

// Delete buffers the deletion of a key until commit. It fails like Put.
func (tx *Tx) Delete(key string) error { return tx.Do(OpDelete(key)) }

// Do buffers operations until commit, such as [Queue.OpEnqueue], [OpIncrement] or [OpPatch]. They
// read nothing in advance and so cause no conflicts. Do fails like Put, at the first invalid
// operation.
//
// The operations on a key apply in the order of the calls, as in a [Txn]. A put or delete replaces a put or delete of
// the same key that directly precedes it, and with KeepLease it keeps the expiry of that earlier put.
func (tx *Tx) Do(ops ...Op) error { return tx.abortOn(tx.buffer(ops)) }

// abortOn returns err, the outcome of a read or a write. Unless that is nil, the Tx will not commit.
func (tx *Tx) abortOn(err error) error {
	if !tx.over && tx.refused == nil {
		tx.refused = err
	}
	return err
}

func (tx *Tx) buffer(ops []Op) error {
	for _, op := range ops {
		at := tx.replacedBy(&op)
		if e := firstOf(tx.check(len(tx.ops) >= maxUpdateKeys && at < 0), op.check("update", 1)); e != nil {
			return e
		}
		if at < 0 {
			tx.ops = append(tx.ops, op)
		} else {
			tx.ops[at] = op.replacing(tx.ops[at])
		}
	}
	return nil
}

// replacedBy returns the index of the operation that op makes unnecessary, or -1. Replacing it saves one of the
// commit's operations, and works below feature level 14.
func (tx *Tx) replacedBy(op *Op) int {
	if !op.overwrites() {
		return -1
	}
	for i := len(tx.ops) - 1; i >= 0; i-- {
		if earlier := &tx.ops[i]; earlier.names(op.key) {
			if earlier.overwrites() {
				return i
			}
			break
		}
	}
	return -1
}

// setsValue reports whether the key's value after the operation is independent of its value before.
func (op *Op) setsValue() bool { return op.kind == opPut || op.kind == opDelete }

// overwrites reports whether the operation is a put or a delete, but not an insert.
func (op *Op) overwrites() bool { return op.setsValue() && op.condition.kind == noCondition }

// names reports whether the operation, or one that is nested in it, is on the given key or reads a range with it.
func (op *Op) names(key string) bool {
	switch op.kind {
	case opTxn:
		return slices.ContainsFunc(slices.Concat(op.txn.then, op.txn.elseOps), func(op Op) bool { return op.names(key) })
	case opRange, opCount:
		start, end := op.keys.bounds()
		return key >= start && (end == "" || key < end)
	}
	return op.key == key
}

// rewriteParams returns the options for a put that changes only the value of a key that the Tx has just read.
func (tx *Tx) rewriteParams(key string) *params {
	it, steps := tx.read[key], tx.steps(key)
	switch {
	case len(steps) == 0:
		return &params{keepLease: it.Lease != 0 || it.Evictable, evictable: it.Evictable}
	case len(steps) == 1 && steps[0].overwrites():
		return steps[0].params
	case steps[0].setsValue():
		return &params{keepLease: true, evictable: steps[0].evictable}
	}
	return &params{keepLease: true, evictable: it.Evictable}
}

// replacing returns op as the replacement of an earlier operation on its key.
func (op Op) replacing(earlier Op) Op {
	if op.keepLease && earlier.kind == opPut {
		p := *earlier.params
		p.prev, p.evictable = op.prev, op.evictable
		op.params = &p
	}
	return op
}

// check rejects a call after the function has returned, or one that would exceed the key limit.
func (tx *Tx) check(tooMany bool) *Error {
	switch {
	case tx.over:
		return &Error{op: "update", Code: codeLocal, Detail: errTxOver.Error(), Outcome: NotApplied, causes: []error{errTxOver}}
	case tooMany:
		e := refusal("update", trivetpb.Code_TOO_LARGE, "Update may read at most %d keys or pages, and make as many writes", maxUpdateKeys)
		e.Limit = maxUpdateKeys
		return e
	}
	return nil
}

// conflicts returns, in order, the reads of keys, queries and lists whose results have changed, other
// than the record. It is called after a commit has conflicted, so that other commits pay nothing for it. It returns nil
// if it cannot tell.
func (tx *Tx) conflicts() (changed []namedRead) {
	reads := slices.Clone(tx.checks)
	for key, it := range tx.read {
		if key != tx.record {
			reads = append(reads, namedRead{name: key, Compare: Unchanged(it)})
		}
	}
	if len(reads) == 0 {
		return nil
	}
	if !slices.ContainsFunc(reads, func(r namedRead) bool { return r.name != reads[0].name }) {
		return reads[:1]
	}
	txn := tx.c.Txn()
	for _, r := range reads {
		txn.Then(OpTxn(tx.c.Txn().If(r.Compare)))
	}
	res, _ := txn.Commit(tx.ctx, Stale()) // the client has seen the revision of the conflict
	for i, r := range res.Results {
		if !r.Txn.Succeeded {
			changed = append(changed, reads[i])
		}
	}
	slices.SortStableFunc(changed, func(a, b namedRead) int { return strings.Compare(a.name, b.name) })
	return changed
}

// commit executes ops if the guards hold and nothing that was read has changed. With no ops or guards it only
// validates the reads, and sends no request if there were fewer than two.
func (tx *Tx) commit(ops []Op, guards []guard) (TxnResult, error) {
	if len(ops) == 0 && tx.reads() < 2 && len(guards) == 0 {
		return TxnResult{Succeeded: true, Revision: tx.c.Revision()}, nil
	}
	txn := tx.c.Txn().Then(ops...)
	for _, check := range tx.checks {
		txn.If(check.Compare)
	}
	for _, it := range tx.read {
		txn.If(Unchanged(it))
	}
	var opts []TxnOption
	for _, g := range guards {
		opts = append(opts, GuardOption{g})
	}
	result, err := txn.Commit(tx.ctx, opts...)
	if e, ok := err.(*Error); ok {
		if e.ticket != nil {
			e.ticket.markAsUpdate()
		}
		nameFailedOp(e, ops)
	}
	return result, err
}

// nameFailedOp makes the error of a commit name the key or the queue of the operation that failed.
func nameFailedOp(e *Error, ops []Op) {
	var i int
	if _, err := fmt.Sscanf(e.Operation, "then[%d]", &i); err != nil || i < 0 || i >= len(ops) {
		return
	}
	switch op := &ops[i]; {
	case op.kind == opEnqueue || op.kind == opJob:
		_, queue, _ := strings.Cut(strings.TrimSuffix(op.keys.start, "/"), "/")
		e.nameSubject("queue " + quoteShort(queue))
	case op.key != "":
		e.nameSubject("key " + quoteShort(op.key))
	}
}
