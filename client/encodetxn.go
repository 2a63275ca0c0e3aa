package client

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/trivetpb"
)

// encodeTxn encodes a transaction that has been checked.
func (a *call) encodeTxn(t *Txn, guards []guard) {
	size := t.roughSize()
	a.wire = appendGuards(appendTxn(slices.Grow(a.wire[:0], size), batchOpOp, t, size), guards)
}

// roughSize returns about how many bytes the transaction is encoded to, mostly a few more. A buffer that grew step by step would copy a large one
// many times.
func (t *Txn) roughSize() int {
	const aroundEach = 32 // tags, lengths and numbers
	size := aroundEach
	for i := range t.compares {
		size += aroundEach + len(t.compares[i].key) + len(t.compares[i].value)
	}
	for _, ops := range [...][]Op{t.then, t.elseOps} {
		for i := range ops {
			if size += aroundEach + len(ops[i].key) + len(ops[i].value); ops[i].kind == opTxn {
				size += ops[i].txn.roughSize()
			}
		}
	}
	return size
}

// appendTxn appends a field with an Op that is a transaction, whose roughSize is size.
func appendTxn(b []byte, field protowire.Number, t *Txn, size int) []byte {
	b, op := protoout.Open(b, field, size)
	b, txn := protoout.Open(b, opTxnField, size)
	for i := range t.compares {
		b = t.compares[i].appendTo(b)
	}
	b = appendOps(appendOps(b, txnThen, t.then), txnElse, t.elseOps)
	return protoout.Close(protoout.Close(b, txn), op)
}

var compareTargets = map[string]trivetpb.Compare_Target{
	"value": trivetpb.Compare_VALUE, "version": trivetpb.Compare_VERSION, "create_revision": trivetpb.Compare_CREATE_REVISION,
	"mod_revision": trivetpb.Compare_MOD_REVISION, "lease": trivetpb.Compare_LEASE,
}

var compareRelations = map[string]trivetpb.Compare_Relation{
	"==": trivetpb.Compare_EQUAL, "!=": trivetpb.Compare_NOT_EQUAL, "<": trivetpb.Compare_LESS,
	"<=": trivetpb.Compare_LESS_OR_EQUAL, ">": trivetpb.Compare_GREATER, ">=": trivetpb.Compare_GREATER_OR_EQUAL,
}

// appendTo appends the comparison as a field of a TxnOp.
func (cmp *Compare) appendTo(b []byte) []byte {
	b, start := protoout.Open(b, txnIf, len(cmp.key)+len(cmp.value))
	if cmp.prefix {
		b = protoout.Message(b, compareRange, Prefix(cmp.key).proto())
	} else {
		b = protoout.Content(b, compareKey, cmp.key)
	}
	b = protoout.Uint(b, compareTarget, uint64(compareTargets[cmp.target]))
	b = protoout.Uint(b, compareRelation, uint64(compareRelations[cmp.op]))
	b = protoout.Uint(b, compareNumber, cmp.number)
	return protoout.Close(protoout.Content(b, compareValue, cmp.value), start)
}

// appendOps appends a branch of a TxnOp.
func appendOps(b []byte, field protowire.Number, ops []Op) []byte {
	for i := range ops {
		switch op := &ops[i]; op.kind {
		case opPut:
			b = appendPut(b, field, op.key, op.value, op.params)
		case opGet:
			b = appendGet(b, field, op.key)
		case opTxn:
			b = appendTxn(b, field, op.txn, op.txn.roughSize())
		default:
			b = protoout.Message(b, field, op.proto())
		}
	}
	return b
}

// proto returns the message of an operation that is not encoded by hand.
func (op *Op) proto() *trivetpb.Op {
	switch op.kind {
	case opDelete:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(op.key), Prev: op.prev}}}
	case opDeleteRange:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: op.keys.proto(), Prev: op.prev}}}
	case opAdd:
		return &trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte(op.key), Delta: op.delta}}}
	case opRange, opCount:
		return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: op.rangeProto()}}
	}
	return nil // an empty Op, which servers refuse
}
