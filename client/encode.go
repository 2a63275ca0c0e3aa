package client

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/trivetpb"
)

// A call is encoded as a BatchOp of trivet.proto. Gets, puts and txns are encoded by hand, since making messages for them would be most of the
// cost. Tests compare the bytes with those of the generated code.

// The field numbers in trivet.proto.
const (
	batchOpOp, batchOpGuards = 1, 3

	opPutField, opGetField, opTxnField = 1, 3, 6

	getKey                                                       = 1
	putKey, putValue, putLease, putPrev, putPrecondition, putTTL = 1, 2, 3, 4, 5, 6
	preconditionKind, preconditionRevision                       = 1, 2

	txnIf, txnThen, txnElse                                                               = 1, 2, 3
	compareKey, compareRange, compareTarget, compareRelation, compareNumber, compareValue = 1, 2, 3, 4, 5, 6
)

func (a *call) encodeGet(key string) {
	a.key, a.wire = key, appendGet(a.wire[:0], batchOpOp, key)
}

func (a *call) encodePut(key string, value []byte, p *params) {
	a.key, a.wire = key, appendGuards(appendPut(a.wire[:0], batchOpOp, key, value, p), p.guards)
}

func (a *call) encodeOp(op *trivetpb.Op, guards []guard) {
	a.wire = appendGuards(protoout.Message(a.wire[:0], batchOpOp, op), guards)
}

// appendOpHead begins a field with an Op, and makes room for the rest of it: size bytes of a PutOp or a GetOp, whose field in the Op is kind.
func appendOpHead(b []byte, field, kind protowire.Number, size int) []byte {
	op := protoout.SizeLen(size)
	return protoout.Len(protoout.Len(slices.Grow(b, protoout.SizeLen(op)), field, op), kind, size)
}

// appendGet appends a field with an Op that is a get.
func appendGet(b []byte, field protowire.Number, key string) []byte {
	return protoout.Content(appendOpHead(b, field, opGetField, protoout.SizeContent(len(key))), getKey, key)
}

// appendPut appends a field with an Op that is a put.
func appendPut(b []byte, field protowire.Number, key string, value []byte, p *params) []byte {
	const longestOptions = 39
	var options []byte
	if p != &noParams {
		options = protoout.Bool(protoout.Uint(make([]byte, 0, longestOptions), putLease, p.lease), putPrev, p.prev)
		if c := p.condition.proto(); c != nil {
			inner, start := protoout.Open(options, putPrecondition, 0)
			options = protoout.Close(protoout.Uint(protoout.Uint(inner, preconditionKind, uint64(c.Kind)), preconditionRevision, c.ModRevision), start)
		}
		options = protoout.Uint(options, putTTL, uint64(p.ttl.Milliseconds()))
	}
	b = appendOpHead(b, field, opPutField, protoout.SizeContent(len(key))+protoout.SizeContent(len(value))+len(options))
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
	case c.kind == ifAbsent, c.kind == ifRevision && c.revision == 0:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_ABSENT}
	case c.kind == ifRevision:
		return &trivetpb.Precondition{Kind: trivetpb.Precondition_MOD_REVISION, ModRevision: c.revision}
	}
	return nil
}

// proto returns the range as start and end. A prefix range ends at the first key that is greater
// than all keys with the prefix. If the prefix has only 0xff bytes there is no such key, and so no
// end.
func (r KeyRange) proto() *trivetpb.KeyRange {
	p := &trivetpb.KeyRange{Start: []byte(r.start), End: []byte(r.end)}
	if r.kind == rangePrefix {
		end := []byte(r.start)
		for len(end) > 0 && end[len(end)-1] == 0xff {
			end = end[:len(end)-1]
		}
		if len(end) > 0 {
			end[len(end)-1]++
		}
		p.End = end
	}
	return p
}
