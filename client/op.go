package client

import (
	"trivet/trivetpb"
)

// Op is one operation of a Txn: see OpPut, OpDelete, OpDeleteRange, OpAdd, OpGet,
// OpRange, OpCount and OpTxn. The zero Op is refused.
type Op struct {
	kind  opKind
	key   string
	value []byte
	delta int64
	keys  KeyRange
	txn   *Txn
	// params never change, and are nil in the zero Op alone. They are twice as large as the rest, and mostly noParams.
	*params
}

type opKind string

const (
	opPut         opKind = "put"
	opDelete      opKind = "delete"
	opDeleteRange opKind = "delete range"
	opAdd         opKind = "add"
	opGet         opKind = "get"
	opRange       opKind = "range"
	opCount       opKind = "count"
	opTxn         opKind = "txn"
)

// OpPut writes a value, which must not be changed before the Txn is committed.
func OpPut(key string, value []byte, opts ...OpPutOption) Op {
	return Op{kind: opPut, key: key, value: value, params: paramsOf(opts, OpPutOption.toOpPut)}
}

// OpDelete deletes a key, which need not exist.
func OpDelete(key string, opts ...OpWriteOption) Op {
	return Op{kind: opDelete, key: key, params: paramsOf(opts, OpWriteOption.toOpWrite)}
}

// OpDeleteRange deletes all keys in a range.
func OpDeleteRange(keys KeyRange, opts ...OpWriteOption) Op {
	return Op{kind: opDeleteRange, keys: keys, params: paramsOf(opts, OpWriteOption.toOpWrite)}
}

// OpAdd adds delta to the number at a key. If the key does not exist, it counts from 0. If the
// value is not a number, or the sum is out of range, the whole Txn fails, with ErrNotANumber or
// ErrOverflow.
func OpAdd(key string, delta int64) Op {
	return Op{kind: opAdd, key: key, delta: delta, params: &noParams}
}

// OpGet reads a key, which need not exist. Like OpRange and OpCount it sees what earlier operations
// of the same Txn wrote.
func OpGet(key string) Op { return Op{kind: opGet, key: key, params: &noParams} }

// OpRange reads the items of a range, at most 1,000 unless Limit says otherwise.
func OpRange(keys KeyRange, opts ...OpRangeOption) Op {
	return Op{kind: opRange, keys: keys, params: paramsOf(opts, OpRangeOption.toOpRange)}
}

// OpCount counts the keys in a range. For the count at an earlier revision, use OpRange with
// AtRevision and Limit(1), and RangeResult.Count.
func OpCount(keys KeyRange) Op { return Op{kind: opCount, keys: keys, params: &noParams} }

// OpTxn does Then or Else of another transaction, as that one's comparisons decide:
//
//	c.Txn().
//		If(client.Absent("seats/1")).
//		Then(client.OpPut("seats/1", name)).
//		Else(client.OpTxn(c.Txn().
//			If(client.Absent("seats/2")).
//			Then(client.OpPut("seats/2", name)))).
//		Commit(ctx)
//
// All comparisons see the state before the whole Txn. Each key may still be written only once, where
// an inner transaction counts with both its branches. Transactions may be 16 deep in each other. The
// operation is t as it is now: later changes of t have no effect on it.
func OpTxn(t *Txn) Op {
	if t == nil {
		return Op{}
	}
	inner := *t
	return Op{kind: opTxn, txn: &inner, params: &noParams}
}

// reads reports whether the operation changes nothing.
func (op *Op) reads() bool {
	switch op.kind {
	case opGet, opRange, opCount:
		return true
	case opTxn:
		return !op.txn.writes()
	}
	return false
}

// check refuses what no server accepts. The operation is in so many transactions.
func (op *Op) check(call string, txns int) *Error {
	switch op.kind {
	case opPut:
		return firstOf(checkKey(call, op.key), op.checkLease(call))
	case opDelete, opAdd, opGet:
		return checkKey(call, op.key)
	case opDeleteRange:
		return op.keys.check(call, true)
	case opRange, opCount:
		return firstOf(op.keys.check(call, false), op.checkRange(call))
	case opTxn:
		return op.txn.check(call, txns+1)
	}
	return refusal(call, trivetpb.Code_BAD_REQUEST, "the zero Op is no operation")
}

// OpResult is what an operation of a Txn did or read. Only the field for its kind of operation is
// set; the others are nil.
type OpResult struct {
	Put    *PutResult    // OpPut
	Delete *DeleteResult // OpDelete, OpDeleteRange
	Add    *AddResult    // OpAdd
	Get    *GetResult    // OpGet
	Range  *RangeResult  // OpRange, OpCount
	Txn    *TxnResult    // OpTxn
}

// AddResult is what OpAdd did.
type AddResult struct {
	// Value is the sum.
	Value int64
}

// GetResult is what OpGet read.
type GetResult struct {
	// Found says whether the key exists. If not, Item is zero.
	Found bool
	Item  Item
}

// RangeResult is what OpRange or OpCount read.
type RangeResult struct {
	// Items is empty for OpCount.
	Items []Item
	// Count is the number of keys in the whole range, also beyond the limit.
	Count uint64
	// More says that the limit left out some keys.
	More bool
}
