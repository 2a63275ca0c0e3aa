package client

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/prefix"
	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
)

// A call is encoded as a BatchOp of trivet.proto. Gets and puts are encoded by hand, because allocating
// their messages would be most of their cost. Tests compare the bytes with those of the generated code.

// The field numbers in trivet.proto.
const (
	batchOpOp, batchOpGuards, batchOpQuery = 1, 3, 4

	opPutField, opGetField = 1, 3

	getKey                                                       = 1
	putKey, putValue, putLease, putPrev, putPrecondition, putTTL = 1, 2, 3, 4, 5, 6
	putKeepLease, putExpiresAt, putEvictable, putTTLPauses       = 8, 9, 10, 11
	putTTLEndsAt                                                 = 12
	preconditionKind, preconditionRevision                       = 1, 2
)

func (a *call) encodeGet(key string) {
	a.key, a.wire = key, appendGet(a.wire[:0], key)
}

func (a *call) encodePut(key string, value []byte, p *params) {
	a.key, a.wire = key, appendGuards(appendPut(a.wire[:0], key, value, p), p.guards)
}

func (a *call) encodeOp(op *trivetpb.Op, guards []guard) {
	a.wire = appendGuards(protoout.Message(a.wire[:0], batchOpOp, op), guards)
}

// appendOpHead appends the tags and lengths that precede a PutOp or GetOp message of size bytes in a BatchOp,
// and reserves room for the message. kind is the message's field number in Op.
func appendOpHead(b []byte, kind protowire.Number, size int) []byte {
	op := protoout.SizeLen(size)
	return protoout.Len(protoout.Len(slices.Grow(b, protoout.SizeLen(op)), batchOpOp, op), kind, size)
}

// appendGet appends BatchOp.op for a get.
func appendGet(b []byte, key string) []byte {
	return protoout.Content(appendOpHead(b, opGetField, protoout.SizeContent(len(key))), getKey, key)
}

// appendPut appends BatchOp.op for a put.
func appendPut(b []byte, key string, value []byte, p *params) []byte {
	const longestOptions = 45
	var options []byte
	if p != &noParams {
		options = protoout.Bool(protoout.Uint(make([]byte, 0, longestOptions), putLease, p.lease), putPrev, p.prev)
		if c := p.condition.proto(); c != nil {
			inner, start := protoout.Open(options, putPrecondition, 0)
			options = protoout.Close(protoout.Uint(protoout.Uint(inner, preconditionKind, uint64(c.Kind)), preconditionRevision, c.ModRevision), start)
		}
		options = protoout.Bool(protoout.Uint(options, putTTL, uint64(p.ttl.Milliseconds())), putKeepLease, p.keepLease)
		options = protoout.Bool(protoout.Uint(options, putExpiresAt, p.expiresAtMS), putEvictable, p.evictable)
		options = protoout.Uint(protoout.Bool(options, putTTLPauses, p.ttlPauses), putTTLEndsAt, p.ttlEndsAtMS)
	}
	b = appendOpHead(b, opPutField, protoout.SizeContent(len(key))+protoout.SizeContent(len(value))+len(options))
	return append(protoout.Content(protoout.Content(b, putKey, key), putValue, value), options...)
}

// appendGuards appends the guards of a BatchOp.
func appendGuards(b []byte, guards []guard) []byte {
	for _, g := range guards {
		sent := &trivetpb.Guard{Token: g.token}
		if g.pool != "" {
			sent.Pool, sent.Partition = []byte(g.pool), uint32(g.partition)
		} else {
			sent.Lock = []byte(g.lock)
		}
		b = protoout.Message(b, batchOpGuards, sent)
	}
	return b
}

func (c condition) proto() *trivetpb.Precondition {
	switch {
	case c.kind == ifExists:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_EXISTS}
	case c.kind == ifAbsent:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_ABSENT}
	case c.kind == ifRevision:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION, ModRevision: c.revision}
	}
	return nil
}

// proto returns the range as start and end.
func (r KeyRange) proto() *trivetpb.KeyRange {
	p := &trivetpb.KeyRange{Start: []byte(r.start), End: []byte(r.end)}
	if r.kind == rangePrefix {
		p.End = prefix.End(r.start)
	}
	return p
}

// proto returns the message of a validated transaction.
func (t *Txn) proto() *trivetpb.Op {
	txn := &trivetpb.TxnOp{If: protos(t.compares, (*Compare).proto), Then: protos(t.then, (*Op).proto), Else: protos(t.elseOps, (*Op).proto)}
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}
}

func protos[T, M any](list []T, proto func(*T) M) []M {
	messages := make([]M, len(list))
	for i := range list {
		messages[i] = proto(&list[i])
	}
	return messages
}

var compareTargets = map[string]trivetpb.Compare_Target{
	"value": trivetpb.Compare_VALUE, "version": trivetpb.Compare_VERSION, "create_revision": trivetpb.Compare_CREATE_REVISION,
	"mod_revision": trivetpb.Compare_MOD_REVISION, "lease": trivetpb.Compare_LEASE, "field": trivetpb.Compare_FIELD,
	"time": trivetpb.Compare_TIME,
}

var compareRelations = map[string]trivetpb.Compare_Relation{
	"==": trivetpb.Compare_EQUAL, "!=": trivetpb.Compare_NOT_EQUAL, "<": trivetpb.Compare_LESS,
	"<=": trivetpb.Compare_LESS_OR_EQUAL, ">": trivetpb.Compare_GREATER, ">=": trivetpb.Compare_GREATER_OR_EQUAL,
	"is_null": trivetpb.Compare_IS_NULL, "is_not_null": trivetpb.Compare_IS_NOT_NULL,
	"in": trivetpb.Compare_IN, "prefix": trivetpb.Compare_PREFIX, "contains": trivetpb.Compare_CONTAINS,
}

func (cmp *Compare) proto() *trivetpb.Compare {
	if cmp.message != nil {
		return cmp.message
	}
	m := &trivetpb.Compare{Target: compareTargets[cmp.target], Relation: compareRelations[cmp.op], Number: cmp.number, Value: cmp.value, Field: cmp.field}
	if cmp.prefix {
		m.Range = Prefix(cmp.key).proto()
	} else {
		m.Key = []byte(cmp.key)
	}
	return m
}

func (op *Op) proto() *trivetpb.Op {
	switch op.kind {
	case opPut:
		p := op.params
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{
			Key: []byte(op.key), Value: op.value, Lease: p.lease, Prev: p.prev, TtlMs: uint64(p.ttl.Milliseconds()), KeepLease: p.keepLease,
			ExpiresAtMs: p.expiresAtMS, Evictable: p.evictable, TtlPauses: p.ttlPauses, TtlEndsAtMs: p.ttlEndsAtMS,
			Precondition: p.condition.proto(),
		}}}
	case opGet:
		return &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(op.key)}}}
	case opRequire:
		return &trivetpb.Op{Op: &trivetpb.Op_Require{Require: &trivetpb.RequireOp{Key: []byte(op.key)}}}
	case opTxn:
		return op.txn.proto()
	case opDelete:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(op.key), Prev: op.prev, Precondition: op.condition.proto()}}}
	case opDeleteRange:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: op.keys.proto(), Prev: op.prev}}}
	case opAdd:
		return &trivetpb.Op{Op: &trivetpb.Op_Add{Add: op.addProto()}}
	case opRange, opCount:
		return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: op.rangeProto()}}
	}
	return op.message
}
