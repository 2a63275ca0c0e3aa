package httpapi

import (
	"cmp"
	"encoding/base64"
	"math"
	"unsafe"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/protoout"
	"trivet/store"
	"trivet/trivetpb"
)

// indexQueryBytes limits a query. It has room for store.MaxInValues values of 1 KiB.
const indexQueryBytes = 1 << 20

// The indexes in indexQueryFields.
const (
	queryEqual = iota
	queryStart
	queryEnd
	queryReverse
	queryLimit
	queryAfter
	queryIn
	queryOffset
	queryCount
	queryStartAfter
	queryEndAt
	queryPrefix
)

var indexQueryFields = []string{
	queryEqual: "equal", queryStart: "start", queryEnd: "end", queryReverse: "reverse", queryLimit: "limit", queryAfter: "after",
	queryIn: "in", queryOffset: "offset", queryCount: "count", queryStartAfter: "start_after", queryEndAt: "end_at", queryPrefix: "prefix",
}

// queryIndex serves POST /v1/indexes/{index}/query. Like a read-only transaction, it ignores the
// request's identity.
func (s *Server) queryIndex(c *call) *trivetpb.Problem {
	if p := c.refuseGuards(); p != nil {
		return p
	}
	q, p := decodeIndexQuery(c.readJSON)
	if p != nil {
		return p
	}
	v, p := c.indexView()
	if p != nil {
		return p
	}
	defer v.Close()
	name, p := c.readableIndex(v)
	if p != nil {
		return p
	}
	if c.srv.gate.MayBeOverdue(c.proof) {
		if v, p = c.withoutOverdue(v, name, q); p != nil {
			return p
		}
		defer v.Close()
	}
	if p := c.reserveResults(int64(cmp.Or(q.Limit, defaultLimit)) * int64(unsafe.Sizeof(store.Item{}))); p != nil {
		return p
	}
	page, p := v.Query(name, q.IndexQuery)
	if p != nil {
		return p
	}
	if q.countOnly {
		page.Items, page.Next = nil, nil
	}
	c.set("Vary", "Accept")
	doc := c.newDocument(negotiate(c.r.Header, jsonType, protobuf))
	doc.writeIndexPage(v.Revision(), page, q.count)
	doc.end()
	return nil
}

// indexQuery is a query with the options that only affect its response.
type indexQuery struct {
	store.IndexQuery
	count bool
	// countOnly is set by count with an explicit limit of 0.
	countOnly bool
}

// decodeIndexQuery decodes a query.
func decodeIndexQuery(body jsonBody) (q indexQuery, p *trivetpb.Problem) {
	seen, p := body.decode(indexQueryBytes, form{fields: indexQueryFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case queryEqual:
			q.Equal, err = d.queryValues()
		case queryIn:
			q.In, err = d.queryValues()
		case queryOffset:
			q.Offset, err = d.Uint(math.MaxInt64)
		case queryCount:
			q.count, err = d.Bool()
		case queryStart:
			q.Start, err = d.document()
		case queryEnd:
			q.End, err = d.document()
		case queryStartAfter:
			q.StartAfter, err = d.document()
		case queryEndAt:
			q.EndAt, err = d.document()
		case queryPrefix:
			q.Prefix, err = d.document()
		case queryReverse:
			q.Reverse, err = d.Bool()
		case queryLimit:
			var limit uint64
			limit, err = d.Uint(maxLimit)
			q.Limit = int(limit)
		case queryAfter:
			q.After, err = d.position()
		}
		return err
	}})
	if q.NoCount = !q.count; q.count && seen.Has(queryLimit) && q.Limit == 0 {
		q.countOnly, q.Limit = true, 1 // to the store, 0 means the default
	}
	return q, p
}

// queryValues decodes an array of values. The result is not nil.
func (d *decoder) queryValues() ([][]byte, *strictjson.Error) {
	values := [][]byte{}
	err := d.Array(func() *strictjson.Error {
		if len(values) == store.MaxInValues {
			return d.Fail("exceeds the maximum of %d values", store.MaxInValues)
		}
		value, err := d.document()
		values = append(values, value)
		return err
	})
	return values, err
}

// position decodes what appendNext encoded. An empty string yields nil, for the first page.
func (d *decoder) position() ([]byte, *strictjson.Error) {
	text, err := d.Raw()
	if err != nil || len(text) == 0 {
		return nil, err
	}
	position, malformed := base64.RawURLEncoding.Strict().AppendDecode(nil, text)
	if malformed != nil {
		return nil, d.Fail("is invalid: use the next value of the previous page")
	}
	return position, nil
}

func (w *writer) appendIndexPage(revision uint64, page store.IndexPage, count bool) {
	w.buf.b = append(appendNumber(w.buf.b, `{"revision":`, revision), `,"items":`...)
	form := w.values
	if form == jsonValues {
		form = validDocuments // only those have index entries
	}
	w.appendEach(len(page.Items), func(i int) { w.appendItem(page.Items[i], form) })
	if count {
		w.buf.b = appendNumber(w.buf.b, `,"count":`, page.Count)
	}
	if page.Next != nil {
		w.buf.b = appendNext(w.buf.b, page.Next)
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}

// appendProtoIndexPage appends a RangePage.
func (w *writer) appendProtoIndexPage(revision uint64, page store.IndexPage, count bool) {
	w.buf.b = protoout.Uint(w.buf.b, pageRevision, revision)
	for i := range page.Items {
		if !roomFor(w, page.Items[i].Key, page.Items[i].Value, textValues) {
			return
		}
		if w.buf.b = appendItemField(w.buf.b, pageItems, &page.Items[i], false); !w.out.spill() {
			return
		}
	}
	if count {
		w.buf.b = protoout.Uint(w.buf.b, pageCount, page.Count)
	}
	w.buf.b = protoout.Content(w.buf.b, pageNext, base64.RawURLEncoding.EncodeToString(page.Next))
}

// writeIndexPage writes the result of a query.
func (w *writer) writeIndexPage(revision uint64, page store.IndexPage, count bool) {
	if w.mediaType == protobuf {
		w.appendProtoIndexPage(revision, page, count)
	} else {
		w.appendIndexPage(revision, page, count)
	}
}
