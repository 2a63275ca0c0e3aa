package httpapi

import (
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
	"trivet/store"
	"trivet/trivetpb"
)

// pageRangeProto writes one page as a RangePage, the same page as pageRange.
func (c *call) pageRangeProto(v *store.View, rq *rangeQuery) {
	doc := c.newDocument(protobuf)
	doc.buf.b = protoout.Uint(doc.buf.b, pageRevision, v.Revision())
	items, prefixes, size := 0, 0, 0
	var next []byte
	if !rq.countOnly {
		next = rq.walk(v, func(it store.Item, prefix []byte) bool {
			if items+prefixes >= rq.limit || size >= pageBytes {
				return false
			}
			if prefix != nil {
				prefixes++
				size += len(prefix)
				doc.buf.b = protoout.Content(doc.buf.b, pagePrefixes, prefix)
				return doc.spill()
			}
			if items++; !roomFor(doc, it.Key, it.Value, textValues.unless(rq.keysOnly)) {
				return false
			}
			doc.buf.b = appendItemField(doc.buf.b, pageItems, &it, rq.keysOnly)
			if size += len(it.Key); !rq.keysOnly {
				size += len(it.Value)
			}
			return doc.spill()
		})
	}
	count := rq.count(v, items, next)
	doc.buf.b = protoout.Uint(doc.buf.b, pageCount, count)
	if next != nil {
		cur := cursor{revision: v.Revision(), count: count, identity: rq.identity(), position: next}
		doc.buf.b = protoout.Content(doc.buf.b, pageNext, cur.String())
	}
	doc.end()
}

// partHeader limits each range of a batch to so many bytes of keys and values. A result that ends
// there has More set, and the caller asks for the rest. It is a header so that an older server
// ignores it, and returns the whole range. It only applies to answers in protobuf, and to ranges in the
// order of their keys at the present revision: a caller could not ask for the rest of others.
const partHeader = "Trivet-Part-Bytes"

// partBytes returns the value of that header, at most pageBytes; 0 if it is not given.
func partBytes(h http.Header) int {
	n, ok := parseDigits(h.Get(partHeader))
	if !ok {
		return 0
	}
	return int(min(n, pageBytes))
}

// resultsField is the field number of the results in a BatchResponse.
const resultsField = 2

// inParts reports whether appendRanged serves the operation, in a batch with this part size.
func inParts(op *trivetpb.Op, partBytes int) bool {
	ranged := op.GetRange()
	return ranged != nil && partBytes > 0 && !ranged.CountOnly && store.PlainRange(ranged)
}

// appendRanged executes a range of a batch, up to most bytes, and appends its result. The part ends early
// if there is no memory for more.
func (b *batchRun) appendRanged(doc *document, op *trivetpb.RangeOp, most int) {
	form := textValues.unless(op.KeysOnly)
	for first := range b.view.Range(op.Range, store.RangeOptions{}) {
		if !roomFor(doc, first.Key, first.Value, form) {
			return
		}
		break
	}
	to := doc.buf.b
	limit := int(op.Limit)
	if limit == 0 {
		limit = store.DefaultRangeItems
	}
	// The result contains the range. Both lengths are filled in at the end.
	at := len(to) + 1
	to = appendRoom(append(to, resultsField<<3|byte(protowire.BytesType)))
	to = protoout.Uint(to, resultRevision, b.view.Revision())
	inner := len(to) + 1
	to = appendRoom(append(to, resultRange<<3|byte(protowire.BytesType)))
	items, size, more := 0, 0, false
	for it := range b.view.Range(op.Range, store.RangeOptions{}) {
		bytes := len(it.Key)
		if !op.KeysOnly {
			bytes += len(it.Value)
		}
		if more = items == limit || size >= most || items > 0 && !doc.memory.spare(doc.c, len(to)+bytes+itemFramingBytes); more {
			break
		}
		items++
		to = appendItemField(to, rangedItems, &it, op.KeysOnly)
		size += bytes
	}
	count := uint64(items)
	if more {
		count = b.view.Count(op.Range)
		to = protoout.Uint(to, rangedMore, 1)
	}
	to = protoout.Uint(to, rangedCount, count)
	setLength(to, inner)
	setLength(to, at)
	b.readBytes += len(to) - at
	doc.buf.b = to
}
