package client

import (
	"trivet/internal/trivetpb"
)

// Op is an operation in a transaction. Create one with a function or method whose name starts with Op, such as
// [OpPut], [OpGet], [OpTxn], [Queue.OpEnqueue] or [Job.OpDone]. The zero value is invalid.
type Op struct {
	kind  opKind
	key   string
	value []byte
	delta int64
	keys  KeyRange
	txn   *Txn
	// message is the protobuf form of a touch, patch or queue operation, and is not modified once the operation
	// is submitted. job is the job that the operation acknowledges, if any.
	message *trivetpb.Op
	job     *Job
	// invalid is the error of an operation that could not be built.
	invalid *Error
	// params is immutable, and nil only in an invalid Op. It is a pointer because it is large and usually
	// noParams.
	*params
}

type opKind string

const (
	opPut         opKind = "put"
	opDelete      opKind = "delete"
	opDeleteRange opKind = "delete range"
	opAdd         opKind = "add"
	opGet         opKind = "get"
	opRequire     opKind = "require"
	opRange       opKind = "range"
	opCount       opKind = "count"
	opTxn         opKind = "txn"
	opTouch       opKind = "touch"
	opPatch       opKind = "patch"
	opEnqueue     opKind = "enqueue"
	opJob         opKind = "job"
	opReceive     opKind = "receive"
)

// OpPut sets the value of a key. The caller must not modify value until the transaction is
// committed.
func OpPut(key string, value []byte, opts ...OpPutOption) Op {
	return Op{kind: opPut, key: key, value: value, params: paramsOf(opts, OpPutOption.toOpPut)}
}

// OpInsert is OpPut for a new key. If the key exists after the earlier operations, the transaction fails with
// [ErrKeyExists].
func OpInsert(key string, value []byte, opts ...OpPutOption) Op {
	op := OpPut(key, value, opts...)
	op.params = new(*op.params)
	op.condition = condition{kind: ifAbsent}
	return op
}

// OpRequire makes the transaction fail with [ErrNotFound] unless the key exists after the earlier operations. It needs
// permission to read the key, and has no result.
func OpRequire(key string) Op { return Op{kind: opRequire, key: key, params: &noParams} }

// OpDelete deletes a key, which need not exist.
func OpDelete(key string, opts ...OpWriteOption) Op {
	return Op{kind: opDelete, key: key, params: paramsOf(opts, OpWriteOption.toOpWrite)}
}

// OpDeleteRange deletes all keys in a range.
func OpDeleteRange(keys KeyRange, opts ...OpWriteOption) Op {
	return Op{kind: opDeleteRange, keys: keys, params: paramsOf(opts, OpWriteOption.toOpWrite)}
}

// OpAdd adds delta to the integer stored at key. A missing key counts as 0. The transaction fails
// with [ErrNotANumber] if the value is not an integer, and with [ErrOverflow] if the result is out
// of range.
func OpAdd(key string, delta int64) Op {
	return Op{kind: opAdd, key: key, delta: delta, params: &noParams}
}

// OpGet reads a key, which need not exist. Like OpRange and OpCount, it observes earlier writes in
// the same transaction.
func OpGet(key string) Op { return Op{kind: opGet, key: key, params: &noParams} }

// OpRange reads the items in a range. The default limit is 1,000 items.
func OpRange(keys KeyRange, opts ...OpRangeOption) Op {
	return Op{kind: opRange, keys: keys, params: paramsOf(opts, OpRangeOption.toOpRange)}
}

// OpCount counts the keys in a range. To count at an earlier revision, use OpRange with AtRevision
// and Limit(1) and read RangeResult.Count.
func OpCount(keys KeyRange) Op { return Op{kind: opCount, keys: keys, params: &noParams} }

// OpTxn executes a nested transaction:
//
//	c.Txn().
//		If(client.Absent("seats/1")).
//		Then(client.OpPut("seats/1", name)).
//		Else(client.OpTxn(c.Txn().
//			If(client.Absent("seats/2")).
//			Then(client.OpPut("seats/2", name)))).
//		Commit(ctx)
//
// All comparisons are evaluated against the state before the outermost transaction. The maximum depth is 16.
// Later changes to t do not affect the operation.
func OpTxn(t *Txn) Op {
	if t == nil {
		return Op{}
	}
	inner := *t
	return Op{kind: opTxn, txn: &inner, params: &noParams}
}

// reads reports whether the operation is read-only.
func (op *Op) reads() bool {
	switch op.kind {
	case opGet, opRequire, opRange, opCount:
		return true
	case opTxn:
		return !op.txn.writes()
	}
	return false
}

// writtenKey returns a key that the caller must have permission to write, or "" if the operation
// writes nothing or only ranges.
func (op *Op) writtenKey() string {
	switch {
	case op.kind == opTxn:
		return op.txn.writtenKey()
	case op.kind == opEnqueue, op.kind == opJob, op.kind == opReceive:
		return op.keys.start
	case op.reads():
		return ""
	}
	return op.key
}

// check validates the operation. txns is the number of enclosing transactions.
func (op *Op) check(call string, txns int) *Error {
	switch op.kind {
	case opPut, opAdd, opTouch:
		return firstOf(checkKey(call, op.key), op.checkLease(call))
	case opDelete, opGet, opRequire, opPatch:
		return checkKey(call, op.key)
	case opEnqueue, opJob, opReceive:
		return nil // Queue.op has validated these
	case opDeleteRange:
		return op.keys.check(call, true)
	case opRange, opCount:
		return firstOf(op.keys.check(call, false), op.checkRange(call))
	case opTxn:
		return op.txn.check(call, txns+1)
	}
	if op.invalid != nil {
		return op.invalid
	}
	return refusal(call, trivetpb.Code_BAD_REQUEST, "the zero Op is invalid")
}

// OpResult is the result of an operation in a transaction. Only the field that corresponds to the
// operation is non-nil. OpRequire and Job.OpDone have no result.
type OpResult struct {
	Put     *PutResult     // OpPut, OpInsert
	Delete  *DeleteResult  // OpDelete, OpDeleteRange
	Add     *AddResult     // OpAdd, OpIncrement
	Get     *GetResult     // OpGet
	Range   *RangeResult   // OpRange, OpCount
	Txn     *TxnResult     // OpTxn
	Touch   *TouchResult   // OpTouch, OpTouchFor
	Patch   *PatchResult   // OpPatch
	Enqueue *EnqueueResult // Queue.OpEnqueue

	DeleteUnique *DeleteUniqueResult // Queue.OpDeleteUnique
}

// AddResult is the result of OpAdd or OpIncrement.
type AddResult struct {
	// Value is the new value.
	Value int64
}

// GetResult is the result of OpGet.
type GetResult struct {
	// Found reports whether the key exists. If it does not, Item is the zero value.
	Found bool
	Item  Item
}

// RangeResult is the result of OpRange or OpCount.
type RangeResult struct {
	// Items is empty for OpCount.
	Items []Item
	// Count is the number of keys in the range, regardless of the limit.
	Count uint64
	// More reports whether the limit truncated Items.
	More bool
}
