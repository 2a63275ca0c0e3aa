package httpapi

import (
	"encoding/base64"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/protoout"
	"trivet/store"
	"trivet/trivetpb"
)

// The indexes in indexQueryFields.
const (
	queryEqual = iota
	queryStart
	queryEnd
	queryReverse
	queryLimit
	queryAfter
)

var indexQueryFields = []string{
	queryEqual: "equal", queryStart: "start", queryEnd: "end", queryReverse: "reverse", queryLimit: "limit", queryAfter: "after",
}

// queryIndex serves POST /v1/indexes/{index}/query. Like a read-only transaction, it ignores the
// request's identity.
func (s *Server) queryIndex(c *call) *trivetpb.Problem {
	if p := c.refuseGuards(); p != nil {
		return p
	}
	q, p := c.readIndexQuery()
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
	page, p := v.Query(name, q)
	if p != nil {
		return p
	}
	c.set("Vary", "Accept")
	doc := c.newDocument(negotiate(c.r.Header, jsonType, protobuf))
	if doc.mediaType == protobuf {
		doc.appendProtoIndexPage(v.Revision(), page)
	} else {
		doc.appendIndexPage(v.Revision(), page)
	}
	doc.end()
	return nil
}

func (c *call) readIndexQuery() (q store.IndexQuery, p *trivetpb.Problem) {
	_, p = c.readForm(indexDocumentBytes, form{fields: indexQueryFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case queryEqual:
			err = d.Array(func() *strictjson.Error {
				value, err := d.document()
				q.Equal = append(q.Equal, value)
				return err
			})
		case queryStart:
			q.Start, err = d.document()
		case queryEnd:
			q.End, err = d.document()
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
	return q, p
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

func (d *document) appendIndexPage(revision uint64, page store.IndexPage) {
	d.buf.b = append(appendNumber(d.buf.b, `{"revision":`, revision), `,"items":`...)
	form := d.c.valueForm
	if form == jsonValues {
		form = validDocuments // only those have index entries
	}
	d.appendArray(len(page.Items), func(b []byte, i int) []byte { return appendItem(b, page.Items[i], form) })
	if page.Next != nil {
		d.buf.b = appendNext(d.buf.b, page.Next)
	}
	d.buf.b = append(d.buf.b, '}', '\n')
}

// appendProtoIndexPage appends a RangePage without a count.
func (d *document) appendProtoIndexPage(revision uint64, page store.IndexPage) {
	d.buf.b = protoout.Uint(d.buf.b, pageRevision, revision)
	for i := range page.Items {
		if d.buf.b = appendItemField(d.buf.b, pageItems, &page.Items[i], false); !d.spill() {
			return
		}
	}
	d.buf.b = protoout.Content(d.buf.b, pageNext, base64.RawURLEncoding.EncodeToString(page.Next))
}
