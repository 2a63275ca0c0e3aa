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
	// ops are the operations to commit. written maps a key to the index in ops of the operation that writes it.
	ops     []Op
	written map[string]int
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

// maxUpdateKeys is how many keys an Update may read, and how many it may write: the limits of a
// transaction's comparisons and operations.
const maxUpdateKeys = 512

// Get returns the item for a key, reflecting earlier puts and deletes in this Tx. If the key does
// not exist, Get returns [ErrNotFound], and the commit requires that it still does not exist.
//
// An item written in this Tx has only Key and Value set. After any other error than ErrNotFound, the update
// writes nothing, even if its function ignores that error.
func (tx *Tx) Get(key string) (Item, error) {
	it, err := tx.get(key)
	if !errors.Is(err, ErrNotFound) {
		return it, tx.abortOn(err)
	}
	return it, err
}

func (tx *Tx) get(key string) (Item, error) {
	at, written := tx.written[key]
	it, read := tx.read[key]
	if e := firstOf(tx.check(tx.reads() >= maxUpdateKeys && !read && !written), checkKey("update of "+quoteShort(key), key)); e != nil {
		return Item{}, e
	}
	if i := slices.IndexFunc(tx.ops, func(op Op) bool { return op.key == "" && op.writesWithin(key, key+"\x00") }); i >= 0 {
		at, written = i, true
	}
	if written {
		switch op := &tx.ops[at]; op.kind {
		case opDelete:
			return Item{}, tx.notFound(key)
		case opPut:
			return Item{Key: key, Value: slices.Clone(op.value)}, nil
		default:
			return Item{}, refusal("update", trivetpb.Code_BAD_REQUEST, "cannot read %s: the result of its %s is not known until the commit", quoteShort(key), op.kind)
		}
	}
	if !read {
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
	if it.ModRevision == 0 {
		return Item{}, tx.notFound(key)
	}
	it.Value = slices.Clone(it.Value)
	return it, nil
}

// reads returns the number of comparisons in the commit.
func (tx *Tx) reads() int { return len(tx.read) + len(tx.checks) }

func (tx *Tx) notFound(key string) error {
	return (&request{op: "get " + quoteShort(key)}).errorOfProblem(&trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND}, "")
}

// Put buffers a copy of value to be written at commit. The write conflicts with concurrent changes
// to the key only if the Tx has read it.
//
// Put returns [ErrBadRequest] for an invalid key or option and [ErrTooLarge] for too many keys. The
// update then fails with that error, unless its function returns another.
func (tx *Tx) Put(key string, value []byte, opts ...OpPutOption) error {
	return tx.Do(OpPut(key, append([]byte{}, value...), opts...))
}

// Delete buffers the deletion of a key until commit. It fails like Put.
func (tx *Tx) Delete(key string) error { return tx.Do(OpDelete(key)) }

// Do buffers operations until commit, such as [Queue.OpEnqueue], [OpIncrement] or [OpPatch]. They
// read nothing in advance and so cause no conflicts. Do fails like Put, at the first invalid
// operation.
//
// A put or delete replaces an earlier put or delete of the same key, and with KeepLease it keeps the expiry of
// that earlier put. Any other write must be the only one to its key, and Get cannot read that key afterwards.
// That includes the keys that OpDeleteRange or OpTxn may write.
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
		writesKey := op.key != "" && !op.reads()
		at, again := tx.written[op.key]
		again = again && writesKey
		if e := firstOf(tx.check(len(tx.ops) >= maxUpdateKeys && !again), op.check("update", 1)); e != nil {
			return e
		}
		switch {
		case again && op.replacesValue() && tx.ops[at].replacesValue():
			tx.ops[at] = op.replacing(tx.ops[at])
			continue
		case again:
			return refusal("update", trivetpb.Code_DUPLICATE_KEY, "cannot combine %s and %s of %s in one transaction", tx.ops[at].kind, op.kind, quoteShort(op.key))
		case writesKey:
			tx.written[op.key] = len(tx.ops)
		}
		tx.ops = append(tx.ops, op)
	}
	return nil
}

func (op *Op) replacesValue() bool { return op.kind == opPut || op.kind == opDelete }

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
		e := refusal("update", trivetpb.Code_TOO_LARGE, "Update may read at most %d keys or pages, and write as many keys", maxUpdateKeys)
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
		nameSubject(e, ops)
	}
	return result, err
}

// nameSubject makes the error of a commit name the key or the queue of a write, instead of its position in a list
// that the caller has not written.
func nameSubject(e *Error, ops []Op) {
	var i int
	if _, err := fmt.Sscanf(e.Operation, "then[%d]", &i); err != nil || i < 0 || i >= len(ops) {
		return
	}
	rest := strings.TrimPrefix(e.Detail, e.Operation+": ")
	switch op := &ops[i]; {
	case op.kind == opEnqueue || op.kind == opJob:
		_, queue, _ := strings.Cut(strings.TrimSuffix(op.keys.start, "/"), "/")
		e.Detail = "queue " + quoteShort(queue) + ": " + rest
	case op.key != "":
		e.Detail = "key " + quoteShort(op.key) + ": " + rest
	}
}
