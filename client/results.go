package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"
	"unsafe"

	"trivet/internal/trivetpb"
)

var errMalformedResults = errors.New("malformed batch response")

// results decodes the BatchResponse in body. asked is the number of calls, from the start of the batch, that
// the request carried. Each result is decoded into its call's storage. newest is the highest revision in the
// response.
func (b *batch) results(body []byte, asked int) (newest uint64, list []*trivetpb.Result, err error) {
	list = slices.Grow(b.decoded[:0], asked)
	for len(body) > 0 {
		tag, n := binary.Uvarint(body)
		if n <= 0 {
			return 0, nil, errMalformedResults
		}
		body = body[n:]
		number, n := binary.Uvarint(body)
		if n <= 0 {
			return 0, nil, errMalformedResults
		}
		body = body[n:]
		switch tag {
		case 1 << 3: // BatchResponse.revision
			newest = max(newest, number)
		case 2<<3 | 2: // BatchResponse.results
			if number > uint64(len(body)) {
				return 0, nil, errMalformedResults
			}
			if len(list) == asked {
				return 0, nil, fmt.Errorf("batch has %d operations but the response has more results", asked)
			}
			res := b.calls[len(list)].decode(body[:number])
			if res == nil {
				return 0, nil, errMalformedResults
			}
			newest = max(newest, res.Revision)
			list = append(list, res)
			body = body[number:]
		default:
			if tag&7 == 2 { // skip an unknown field from a newer server
				if number > uint64(len(body)) {
					return 0, nil, errMalformedResults
				}
				body = body[number:]
			} else if tag&7 != 0 {
				return 0, nil, errMalformedResults
			}
		}
	}
	b.decoded = list
	if len(list) != asked {
		return 0, nil, fmt.Errorf("batch has %d operations but the response has %d results", asked, len(list))
	}
	return newest, list, nil
}

// decode decodes the call's result, or returns nil if it is malformed. Typical gets and puts use the call's
// preallocated messages, and allocate only the value, which the caller will own.
func (a *call) decode(data []byte) *trivetpb.Result {
	s := &a.messages
	s.result.Revision, s.result.Problem, s.result.Result, s.result.Replayed = 0, nil, nil, false
	switch {
	case a.kind == listCall && hasField(data, 6): // Result.range
		return a.decodeList(data)
	case a.kind == queryCall && hasField(data, 20): // Result.page
		return a.decodeList(data)
	case a.kind == getCall && a.decodeGet(data), a.kind == putCall && decodePlainPut(data, &s.result, &s.oneofPut, &s.put):
		return &s.result
	}
	if s.result.UnmarshalVT(data) != nil {
		return nil
	}
	return &s.result
}

// decodeGet is the fast path for a typical get result. It returns false to fall back to the generated decoder.
func (a *call) decodeGet(data []byte) bool {
	s := &a.messages
	revision, get, ok := plainResult(data, 5) // Result.get
	if !ok {
		return false
	}
	if s.get.Item = nil; len(get) > 0 {
		var raw rawItem
		field, _, item, rest, _ := protoField(get)
		if field != 1 || item == nil || len(rest) > 0 { // GetResult.item
			return false
		}
		if err, lacks := raw.read(item); err != nil || lacks != nil || string(raw.key) != a.key {
			return false
		}
		value := make([]byte, len(raw.value))
		copy(value, raw.value)
		it := &s.item
		s.get.Item, it.Key, it.Value = it, bytesOf(a.key), value // the key is never modified
		it.CreateRevision, it.ModRevision, it.Version, it.Lease = raw.CreateRevision, raw.ModRevision, raw.Version, raw.Lease
		it.Evictable = raw.Evictable
	}
	s.result.Revision, s.result.Result, s.oneofGet.Get = revision, &s.oneofGet, &s.get
	return true
}

// bytesOf returns the bytes of key without copying. They must not be modified.
func bytesOf(key string) []byte { return unsafe.Slice(unsafe.StringData(key), len(key)) }

// decodePlainPut is the fast path for a put result that has no previous item and is not a replay. Otherwise it
// returns false and leaves result unchanged.
func decodePlainPut(data []byte, result *trivetpb.Result, oneof *trivetpb.Result_Put, put *trivetpb.PutResult) bool {
	revision, rest, ok := plainResult(data, 3) // Result.put
	put.Version, put.Created = 0, false
	for ok && len(rest) > 0 {
		field, number, content, after, _ := protoField(rest)
		switch rest = after; {
		case field == 1 && content == nil:
			put.Version = number
		case field == 2 && content == nil:
			put.Created = number != 0
		default:
			ok = false
		}
	}
	if ok {
		result.Revision, result.Result, oneof.Put = revision, oneof, put
	}
	return ok
}

// plainResult parses a Result that consists of exactly a revision and one message. The parameter in is the
// message's field number.
func plainResult(data []byte, in int) (revision uint64, message []byte, ok bool) {
	field, revision, content, data, _ := protoField(data)
	if field != 1 || content != nil {
		return 0, nil, false
	}
	field, _, message, data, _ = protoField(data)
	return revision, message, field == in && message != nil && len(data) == 0
}

// decodeList decodes the result of a successful list or query.
func (a *call) decodeList(data []byte) *trivetpb.Result {
	res := &a.messages.result
	var ranged []byte
	for len(data) > 0 {
		field, number, content, rest, ok := protoField(data)
		if !ok {
			return nil
		}
		data = rest
		switch field {
		case 1:
			res.Revision = number
		case 6, 20:
			ranged = content
		}
	}
	var err error
	if a.kind == queryCall {
		a.page, err = protoPage(ranged, false)
	} else {
		a.page, err = protoRange(ranged, res.Revision, a.keysOnly)
	}
	if err != nil {
		return nil
	}
	return res
}

// hasField reports whether a message contains the given length-delimited field.
func hasField(data []byte, field uint64) bool {
	for len(data) > 0 {
		tag, n := binary.Uvarint(data)
		if n <= 0 {
			return false
		}
		if tag == field<<3|2 {
			return true
		}
		number, m := binary.Uvarint(data[n:])
		if m <= 0 || tag&7 != 0 && (tag&7 != 2 || number > uint64(len(data)-n-m)) {
			return false
		}
		data = data[n+m:]
		if tag&7 == 2 {
			data = data[number:]
		}
	}
	return false
}

// Conversions from protobuf results and problems to this package's types. Decoding already copied their bytes,
// so the caller can own them.

func itemOf(p *trivetpb.Item, keysOnly bool) Item {
	it := Item{
		Key: string(p.Key), Value: p.Value, CreateRevision: p.CreateRevision, ModRevision: p.ModRevision,
		Version: p.Version, Lease: p.Lease, Evictable: p.Evictable,
	}
	switch {
	case keysOnly:
		it.Value = nil
	case it.Value == nil:
		it.Value = []byte{}
	}
	return it
}

func itemsOfProto(list []*trivetpb.Item, keysOnly bool) []Item {
	items := make([]Item, len(list))
	for i, p := range list {
		items[i] = itemOf(p, keysOnly)
	}
	return items
}

func putResultOf(res *trivetpb.Result) PutResult {
	p := res.GetPut()
	put := PutResult{Revision: res.Revision, Version: p.Version, Created: p.Created, Replayed: res.Replayed}
	if p.Prev != nil {
		prev := itemOf(p.Prev, false)
		put.Prev = &prev
	}
	return put
}

func deleteResultOf(res *trivetpb.Result) DeleteResult {
	d := DeleteResult{Revision: res.Revision, Deleted: res.GetDelete().Deleted, Replayed: res.Replayed}
	if prev := res.GetDelete().Prev; len(prev) > 0 {
		d.Prev = itemsOfProto(prev, false)
	}
	return d
}

func rangeResultOf(p *trivetpb.RangeResult, keysOnly bool) RangeResult {
	return RangeResult{Items: itemsOfProto(p.Items, keysOnly), Count: p.Count, More: p.More}
}

// txnResultOf converts a transaction's result. t is the transaction, or nil if it is not available.
func txnResultOf(res *trivetpb.Result, t *Txn) TxnResult {
	txn := txnResultAt(res.GetTxn(), res.Revision, t)
	txn.Replayed = res.Replayed
	return txn
}

// txnResultAt is txnResultOf for a possibly nested transaction that committed at revision.
func txnResultAt(p *trivetpb.TxnResult, revision uint64, t *Txn) TxnResult {
	txn := TxnResult{Succeeded: p.Succeeded, Revision: revision, Results: make([]OpResult, len(p.Results))}
	var ops []Op
	if t != nil {
		ops = t.branch(p.Succeeded)
	}
	puts := 0
	for _, r := range p.Results {
		if _, ok := r.Result.(*trivetpb.Result_Put); ok {
			puts++
		}
	}
	each := make([]PutResult, puts)
	for i, r := range p.Results {
		var out OpResult
		keysOnly, inner := false, (*Txn)(nil)
		if i < len(ops) {
			keysOnly, inner = ops[i].keysOnly, ops[i].txn
		}
		switch o := r.Result.(type) {
		case *trivetpb.Result_Put:
			out.Put, each = &each[0], each[1:]
			*out.Put = putResultOf(r)
			out.Put.Revision = revision
		case *trivetpb.Result_Delete:
			deleted := deleteResultOf(r)
			deleted.Revision = revision
			out.Delete = &deleted
		case *trivetpb.Result_Add:
			out.Add = &AddResult{Value: o.Add.Value}
		case *trivetpb.Result_Get:
			out.Get = &GetResult{Found: o.Get.Item != nil}
			if o.Get.Item != nil {
				out.Get.Item = itemOf(o.Get.Item, false)
			}
		case *trivetpb.Result_Range:
			ranged := rangeResultOf(o.Range, keysOnly)
			out.Range = &ranged
		case *trivetpb.Result_Txn:
			did := txnResultAt(o.Txn, revision, inner)
			out.Txn = &did
		case *trivetpb.Result_Touch:
			out.Touch = touchResultOf(o.Touch)
		case *trivetpb.Result_Patch:
			out.Patch = patchResultOf(r, revision)
		case *trivetpb.Result_Job:
			if len(o.Job.Id) > 0 {
				out.Enqueue = enqueueResultOf(o.Job)
			} else if i >= len(ops) || len(ops[i].message.GetJob().GetUnique()) > 0 { // without the operations, an ack looks the same
				out.DeleteUnique = &DeleteUniqueResult{Deleted: o.Job.Deleted, Running: o.Job.Running}
			}
		}
		txn.Results[i] = out
	}
	return txn
}

// resolutionOf returns the Resolution of a write that was applied.
func resolutionOf(kind callKind, res *trivetpb.Result) *Resolution {
	r := &Resolution{Applied: true}
	switch kind {
	case putCall:
		put := putResultOf(res)
		r.Put = &put
	case deleteCall, deleteRangeCall:
		deleted := deleteResultOf(res)
		r.Delete = &deleted
	case addCall:
		r.Add = &AddResult{Value: res.GetAdd().GetValue()}
	case txnCall:
		txn := txnResultOf(res, nil)
		r.Txn, r.OpResult.Txn = &txn, &txn
	case touchCall:
		r.Touch = touchResultOf(res.GetTouch())
	case patchCall:
		r.Patch = patchResultOf(res, res.Revision)
	case enqueueCall:
		r.Enqueue = enqueueResultOf(res.GetJob())
	case receiveCall:
		r.received = res.GetReceive()
	case otherCall:
		if l := res.GetLease(); l != nil {
			r.Lease = &Lease{ID: l.Lease, TTL: time.Duration(l.TtlMs) * time.Millisecond}
		}
	}
	return r
}

// failedInsert reports whether a problem is that of an OpInsert, the only operation of a Txn that has a precondition.
func failedInsert(p *trivetpb.Problem) bool {
	return p.GetCode() == trivetpb.Code_PRECONDITION_FAILED && p.Operation != ""
}

// errorOfProblem converts a protobuf Problem from the named member to an Error.
func (r *request) errorOfProblem(p *trivetpb.Problem, node string) *Error {
	info := p.Cause().Info()
	e := r.newError(!p.Unknown)
	e.Code, e.Subcode, e.Status, e.Detail, e.Retryable, e.Node = info.Name, p.Subcode, info.Status, p.Detail, info.Retryable, node
	if e.Detail == "" && p.Code != trivetpb.Code_PRECONDITION_FAILED {
		e.Detail = info.Title
	}
	e.ModRevision, e.CompactRevision, e.Revision, e.Limit = p.ModRevision, p.CompactRevision, p.Revision, p.Limit
	e.Value, e.Index, e.Operation, e.Key = p.Value, p.Index, p.Operation, string(p.Key)
	e.Remaining = time.Duration(p.RemainingMs) * time.Millisecond
	if failedInsert(p) {
		e.Code, e.Detail = codeKeyExists, p.Operation+": the key already exists"
	}
	if h := p.Holder; h != nil {
		e.Holder = &LockHolder{Token: h.Token, Lease: h.Lease, Owner: h.Owner, TTL: time.Duration(h.TtlMs) * time.Millisecond}
	}
	return e
}
