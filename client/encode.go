package client

import (
	"encoding/binary"
	"slices"
	"sync"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/trivetpb"
)

// Encoding of calls and their options into the messages of trivet.proto, for a batch.

// opMessages are the protobuf messages that puts with options and txns are encoded from, so that they allocate none. They are not
// part of a call: while that waits, its memory leaves the processor's cache, and these are needed only for a moment.
type opMessages struct {
	batchOp trivetpb.BatchOp
	op      trivetpb.Op
	opPut   trivetpb.Op_Put
	put     trivetpb.PutOp
}

// txnOpMessages are those of a txn, which are many times as large.
type txnOpMessages struct {
	opTxn         trivetpb.Op_Txn
	txn           trivetpb.TxnOp
	compares      [keptTxnOps]trivetpb.Compare
	puts          [keptTxnOps]putMessages
	ifs           [keptTxnOps]*trivetpb.Compare
	then, elseOps [keptTxnOps]*trivetpb.Op
}

type putMessages struct {
	op    trivetpb.Op
	opPut trivetpb.Op_Put
	put   trivetpb.PutOp
}

var (
	emptyOpMessages    = sync.Pool{New: func() any { return new(opMessages) }}
	emptyTxnOpMessages = sync.Pool{New: func() any { return new(txnOpMessages) }}
)

func (a *call) encodeGet(key string) {
	a.key = key
	a.encodePlain(3, nil) // Op.get
}

// encodePlain encodes an operation in the given field of an Op that has nothing but the call's key and perhaps a value, as most have. It
// needs no messages.
func (a *call) encodePlain(field byte, value []byte) {
	const bytesType = byte(protowire.BytesType)
	size := 1 + protowire.SizeBytes(len(a.key))
	if len(value) > 0 {
		size += 1 + protowire.SizeBytes(len(value))
	}
	op := 1 + protowire.SizeBytes(size)
	b := slices.Grow(a.wire[:0], 1+protowire.SizeBytes(op))
	b = binary.AppendUvarint(append(b, 1<<3|bytesType), uint64(op)) // BatchOp.op
	b = binary.AppendUvarint(append(b, field<<3|bytesType), uint64(size))
	b = append(binary.AppendUvarint(append(b, 1<<3|bytesType), uint64(len(a.key))), a.key...)
	if len(value) > 0 {
		b = append(binary.AppendUvarint(append(b, 2<<3|bytesType), uint64(len(value))), value...)
	}
	a.wire = b
}

func (a *call) encodePut(key string, value []byte, p *params) {
	if a.key = key; p == &noParams {
		a.encodePlain(1, value) // Op.put
		return
	}
	m := emptyOpMessages.Get().(*opMessages)
	(&Op{key: key, value: value, params: p}).fillPut(&m.put)
	m.put.Precondition = p.condition.proto()
	m.opPut.Put, m.op.Op = &m.put, &m.opPut
	a.encodeMessages(m, p.guards)
}

func (a *call) encodeTxn(t *Txn, guards []guard) {
	outer, m := emptyOpMessages.Get().(*opMessages), emptyTxnOpMessages.Get().(*txnOpMessages)
	compares, puts := m.compares[:], m.puts[:]
	if len(t.compares) > len(compares) {
		compares = make([]trivetpb.Compare, len(t.compares))
	}
	m.txn.If = m.ifs[:0]
	for i := range t.compares {
		t.compares[i].fill(&compares[i])
		m.txn.If = append(m.txn.If, &compares[i])
	}
	m.txn.Then, puts = appendOps(m.then[:0], t.then, puts)
	m.txn.Else, _ = appendOps(m.elseOps[:0], t.elseOps, puts)
	m.opTxn.Txn, outer.op.Op = &m.txn, &m.opTxn
	a.encodeMessages(outer, guards)
	*m = txnOpMessages{}
	emptyTxnOpMessages.Put(m)
}

// encodeMessages encodes m.op, and gives m back without what belongs to the caller.
func (a *call) encodeMessages(m *opMessages, guards []guard) {
	m.batchOp.Op, m.batchOp.Guards = &m.op, guardsProto(guards)
	a.encode(&m.batchOp)
	*m = opMessages{}
	emptyOpMessages.Put(m)
}

// appendOps appends operations to list. Puts use the messages in puts as long as there are any; the
// unused ones are returned.
func appendOps(list []*trivetpb.Op, ops []Op, puts []putMessages) ([]*trivetpb.Op, []putMessages) {
	for i := range ops {
		if ops[i].kind != opPut || len(puts) == 0 {
			list = append(list, ops[i].proto())
			continue
		}
		p := &puts[0]
		puts = puts[1:]
		ops[i].fillPut(&p.put)
		p.opPut.Put, p.op.Op = &p.put, &p.opPut
		list = append(list, &p.op)
	}
	return list, puts
}

// bytesOf returns a key as bytes without copying it. They are the string's memory: nobody may write to
// them.
func bytesOf(key string) []byte { return unsafe.Slice(unsafe.StringData(key), len(key)) }

// encode encodes an operation.
func (a *call) encode(op *trivetpb.BatchOp) {
	size := op.SizeVT()
	a.wire = slices.Grow(a.wire[:0], size)[:size]
	if _, err := op.MarshalToSizedBufferVT(a.wire); err != nil {
		panic(err) // cannot happen with a complete message
	}
}

func (a *call) encodeOp(op *trivetpb.Op, guards []guard) {
	a.encode(&trivetpb.BatchOp{Op: op, Guards: guardsProto(guards)})
}

func guardsProto(guards []guard) (list []*trivetpb.Guard) {
	for _, g := range guards {
		sent := &trivetpb.Guard{Token: g.token}
		if g.pool != "" {
			sent.Pool, sent.Partition = []byte(g.pool), uint32(g.partition)
		} else {
			sent.Lock = []byte(g.lock)
		}
		list = append(list, sent)
	}
	return list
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

func (op *Op) proto() *trivetpb.Op {
	switch op.kind {
	case opPut:
		put := &trivetpb.PutOp{}
		op.fillPut(put)
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}
	case opDelete:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte(op.key), Prev: op.prev}}}
	case opDeleteRange:
		return &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: op.keys.proto(), Prev: op.prev}}}
	case opAdd:
		return &trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte(op.key), Delta: op.delta}}}
	case opGet:
		return &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(op.key)}}}
	case opRange, opCount:
		return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: op.rangeProto()}}
	case opTxn:
		txn := &trivetpb.TxnOp{}
		for i := range op.txn.compares {
			c := &trivetpb.Compare{}
			op.txn.compares[i].fill(c)
			txn.If = append(txn.If, c)
		}
		txn.Then, _ = appendOps(nil, op.txn.then, nil)
		txn.Else, _ = appendOps(nil, op.txn.elseOps, nil)
		return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}
	}
	return nil
}

// fillPut fills an empty message for a put. It must only be encoded and not kept, because it shares
// the operation's key and value.
func (op *Op) fillPut(m *trivetpb.PutOp) {
	m.Key, m.Value, m.Lease, m.Prev, m.TtlMs = bytesOf(op.key), op.value, op.lease, op.prev, uint64(op.ttl.Milliseconds())
}

var compareTargets = map[string]trivetpb.Compare_Target{
	"value": trivetpb.Compare_VALUE, "version": trivetpb.Compare_VERSION, "create_revision": trivetpb.Compare_CREATE_REVISION,
	"mod_revision": trivetpb.Compare_MOD_REVISION, "lease": trivetpb.Compare_LEASE,
}

var compareRelations = map[string]trivetpb.Compare_Relation{
	"==": trivetpb.Compare_EQUAL, "!=": trivetpb.Compare_NOT_EQUAL, "<": trivetpb.Compare_LESS,
	"<=": trivetpb.Compare_LESS_OR_EQUAL, ">": trivetpb.Compare_GREATER, ">=": trivetpb.Compare_GREATER_OR_EQUAL,
}

// fill is like fillPut, for a comparison.
func (cmp *Compare) fill(m *trivetpb.Compare) {
	m.Target, m.Relation, m.Number, m.Value = compareTargets[cmp.target], compareRelations[cmp.op], cmp.number, cmp.value
	if cmp.prefix {
		m.Range = Prefix(cmp.key).proto()
	} else {
		m.Key = bytesOf(cmp.key)
	}
}
