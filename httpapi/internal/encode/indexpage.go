package encode

import (
	"encoding/base64"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// IndexPage is the result of a query, or of a listing with conditions. Counted is set if the query asked for the count.
type IndexPage struct {
	store.IndexPage
	Revision uint64
	Counted  bool
	// Conditional is set if the request has a where, so that the page reports the examined documents.
	Conditional bool
	// KeysOnly and Last belong to a listing. Last is its last examined key if it has a next page, and otherwise "".
	KeysOnly bool
	Last     string
}

// IndexPage writes the response to a query.
func (w *Writer) IndexPage(page IndexPage) {
	if w.MediaType == media.Protobuf {
		w.appendProtoIndexPage(page, page.protoFields())
		return
	}
	w.Buf.B = append(w.Buf.B, '{')
	w.appendIndexPage(page)
	w.Buf.B = append(w.Buf.B, '}', '\n')
}

// QueryResult writes the result of a query in a batch, and returns its size in protobuf.
func (w *Writer) QueryResult(page IndexPage) int {
	fields := page.protoFields()
	size := len(fields)
	for i := range page.Items {
		size += protoout.SizeLen(sizeItem(&page.Items[i], false))
	}
	if w.MediaType != media.Protobuf {
		w.Buf.B = append(w.Buf.B, `{"status":200,`...)
		w.appendIndexPage(page)
		w.Buf.B = append(w.Buf.B, '}')
		return size
	}
	result := protoout.SizeUint(page.Revision) + protowire.SizeTag(resultPage) + protowire.SizeBytes(size)
	w.Buf.B = protoout.Uint(protoout.Len(w.Buf.B, resultsField, result), resultRevision, page.Revision)
	w.Buf.B = protowire.AppendVarint(protowire.AppendTag(w.Buf.B, resultPage, protowire.BytesType), uint64(size))
	w.appendProtoIndexPage(page, fields)
	return size
}

// appendIndexPage appends the fields of a page in JSON.
func (w *Writer) appendIndexPage(page IndexPage) {
	w.Buf.B = append(AppendNumber(w.Buf.B, `"revision":`, page.Revision), `,"items":`...)
	form := w.Values
	if form == JSONValues {
		form = validDocuments // only valid documents have index entries or meet conditions, so they need no check
	}
	w.appendEach(len(page.Items), func(i int) { w.AppendItem(page.Items[i], form.Unless(page.KeysOnly)) })
	if page.Counted {
		w.Buf.B = AppendNumber(w.Buf.B, `,"count":`, page.Count)
	}
	if page.Conditional {
		w.Buf.B = AppendNumber(w.Buf.B, `,"examined":`, page.Examined)
	}
	if page.Next != nil {
		w.Buf.B = appendNext(w.Buf.B, page.Next)
	}
	if page.Last != "" {
		w.Buf.B = strictjson.AppendBytes(append(w.Buf.B, ','), "last", page.Last)
	}
	w.Buf.B = appendCheck(w.Buf.B, page.Check)
}

// appendCheck appends the field check, unless it is nil.
func appendCheck(b []byte, check *trivetpb.Compare) []byte {
	if check == nil {
		return b
	}
	return AppendText(append(b, ','), "check", check.Check())
}

// protoFields returns the fields of a RangePage other than its items.
func (page *IndexPage) protoFields() []byte {
	b := protoout.Uint(protoout.Uint(nil, pageRevision, page.Revision), pageCount, page.Count)
	b = protoout.Content(protoout.Content(b, pageNext, base64.RawURLEncoding.EncodeToString(page.Next)), pageCheck, page.Check.Check())
	if page.Conditional {
		b = protoout.Content(protoout.Uint(b, pageExamined, page.Examined), pageLast, page.Last)
	}
	return b
}

// appendProtoIndexPage appends a RangePage. fields is the result of protoFields.
func (w *Writer) appendProtoIndexPage(page IndexPage, fields []byte) {
	for i := range page.Items {
		if !roomFor(w, page.Items[i].Key, page.Items[i].Value, TextValues.Unless(page.KeysOnly)) {
			return
		}
		if w.Buf.B = appendItemField(w.Buf.B, pageItems, &page.Items[i], page.KeysOnly); !w.Out.Spill() {
			return
		}
	}
	w.Buf.B = append(w.Buf.B, fields...)
}
