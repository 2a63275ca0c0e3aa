package encode

import (
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// Batch writes the results of a batch of n operations in JSON. It calls result to write each.
func (w *Writer) Batch(revision uint64, n int, result func(i int)) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `{"revision":`, revision), `,"results":`...)
	w.appendEach(n, result)
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// BatchResult writes one result of Batch.
func (w *Writer) BatchResult(op *trivetpb.Op, result *trivetpb.Result) {
	w.appendResult(op, result, false)
}

// BeginProtoBatch begins a BatchResponse. Its results follow one by one.
func (w *Writer) BeginProtoBatch(revision uint64) {
	const revisionField = 1
	w.Buf.B = protowire.AppendTag(w.Buf.B, revisionField, protowire.VarintType)
	w.Buf.B = protowire.AppendVarint(w.Buf.B, revision)
}

// ProtoResult appends a result to a BatchResponse.
func (w *Writer) ProtoResult(r *trivetpb.Result) {
	if w.Out.Room(protoout.SizeLen(r.SizeVT())) {
		w.Buf.B = protoout.Message(w.Buf.B, resultsField, r)
	}
}

// ProtoGet appends the result of a get to a BatchResponse, and returns its size. A nil item means that the key
// does not exist.
func (w *Writer) ProtoGet(revision uint64, it *store.Item) int {
	get := 0
	if it != nil {
		get = protoout.SizeLen(sizeItem(it, false))
	}
	size := protoout.SizeUint(revision) + protoout.SizeLen(get)
	if !w.Out.Room(protoout.SizeLen(size)) {
		return size
	}
	w.Buf.B = protoout.Len(protoout.Uint(protoout.Len(w.Buf.B, resultsField, size), resultRevision, revision), resultGet, get)
	if it != nil {
		w.Buf.B = appendItemField(w.Buf.B, gotItem, it, false)
	}
	return size
}

// ProtoRange appends the first part of a range to a BatchResponse, and returns its encoded size. The part ends
// at the operation's item limit, once the size of its keys and values reaches the byte limit most, or when no
// memory is available for another item.
func (w *Writer) ProtoRange(v *store.View, op *trivetpb.RangeOp, most int) int {
	form := TextValues.Unless(op.KeysOnly)
	for first := range v.Range(op.Range, store.RangeOptions{}) {
		if !roomFor(w, first.Key, first.Value, form) {
			return 0
		}
		break
	}
	to := w.Buf.B
	limit := int(op.Limit)
	if limit == 0 {
		limit = store.DefaultRangeItems
	}
	// The result contains the range. Both lengths are filled in at the end.
	at := len(to) + 1
	to = appendRoom(append(to, resultsField<<3|byte(protowire.BytesType)))
	to = protoout.Uint(to, resultRevision, v.Revision())
	inner := len(to) + 1
	to = appendRoom(append(to, resultRange<<3|byte(protowire.BytesType)))
	items, size, more := 0, 0, false
	for it := range v.Range(op.Range, store.RangeOptions{}) {
		bytes := len(it.Key)
		if !op.KeysOnly {
			bytes += len(it.Value)
		}
		if more = items == limit || size >= most || items > 0 && !w.Out.Spare(len(to)+bytes+itemFramingBytes); more {
			break
		}
		items++
		to = appendItemField(to, rangedItems, &it, op.KeysOnly)
		size += bytes
	}
	count := uint64(items)
	if more {
		count = v.Count(op.Range)
		to = protoout.Uint(to, rangedMore, 1)
	}
	to = protoout.Uint(to, rangedCount, count)
	setLength(to, inner)
	setLength(to, at)
	w.Buf.B = to
	return len(to) - at
}

// resultsField is the field number of the results in a BatchResponse.
const resultsField = 2
