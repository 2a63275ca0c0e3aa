package client

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/trivetpb"
)

// encodeTxn encodes a transaction that has been checked.
func (a *call) encodeTxn(t *Txn, guards []guard) {
	b, start := protoout.Open(slices.Grow(a.wire[:0], t.roughSize()), batchOpOp)
	a.wire = appendGuards(protoout.Close(t.appendAsOp(b), start), guards)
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

// appendAsOp appends the content of an Op that is the transaction.
func (t *Txn) appendAsOp(b []byte) []byte {
	b, start := protoout.Open(b, opTxnField)
	for i := range t.compares {
		b = t.compares[i].appendTo(b)
	}
	return protoout.Close(appendOps(appendOps(b, txnThen, t.then), txnElse, t.elseOps), start)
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
	b, start := protoout.Open(b, txnIf)
	if cmp.prefix {
		b = appendMessage(b, compareRange, Prefix(cmp.key).proto())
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
			inner, start := protoout.Open(b, field)
			b = protoout.Close(op.txn.appendAsOp(inner), start)
		default:
			b = appendMessage(b, field, op.proto())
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
