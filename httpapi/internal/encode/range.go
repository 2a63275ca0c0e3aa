package encode

import (
	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/protoout"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

// Page writes one page of a range in JSON. It calls counted after each key that it scans for the usage. That
// returns false once the output has failed, which ends the scan.
func (w *Writer) Page(v *store.View, rq *request.Range, counted func() bool) {
	w.Buf.B = AppendNumber(w.Buf.B, `{"revision":`, v.Revision())
	w.Buf.B = append(w.Buf.B, `,"items":[`...)
	var prefixes []string
	items, size := 0, 0
	var next []byte
	var direct store.KeyUsage
	if !rq.CountOnly || rq.Usage {
		next = rq.Walk(v, func(it store.Item, prefix []byte) bool {
			if items+len(prefixes) >= rq.Limit || size >= request.PageBytes {
				return false
			}
			if prefix != nil {
				prefixes = append(prefixes, it.Key[:len(prefix)])
				size += len(prefix)
				return true
			}
			if direct.Add(it); rq.CountOnly {
				return counted()
			}
			if items++; items > 1 {
				w.Buf.B = append(w.Buf.B, ',')
			}
			w.AppendItem(it, w.Values.Unless(rq.KeysOnly))
			if size += len(it.Key); !rq.KeysOnly {
				size += len(it.Value)
			}
			return w.Out.Spill()
		})
	}
	w.Buf.B = append(w.Buf.B, ']')
	if rq.Delimiter != nil && !rq.CountOnly {
		w.Buf.B = append(w.Buf.B, ',')
		appendList(w, "prefixes", prefixes)
	}
	if rq.Usage {
		w.appendUsage(v, prefixes, direct, counted)
	}
	count := rq.Count(v, items, next)
	if rq.HasCount() {
		w.Buf.B = AppendNumber(w.Buf.B, `,"count":`, count)
	}
	if next != nil {
		w.Buf.B = append(w.Buf.B, `,"next":"`...)
		w.Buf.B = append(w.Buf.B, rq.NextCursor(v.Revision(), count, next)...)
		w.Buf.B = append(w.Buf.B, '"')
	}
	w.Buf.B = append(appendCheck(w.Buf.B, rq.CheckOf(v, next)), '}', '\n')
}

// ProtoPage writes one page as a RangePage, the same page as Page.
func (w *Writer) ProtoPage(v *store.View, rq *request.Range) {
	w.Buf.B = protoout.Uint(w.Buf.B, pageRevision, v.Revision())
	items, prefixes, size := 0, 0, 0
	var next []byte
	if !rq.CountOnly {
		next = rq.Walk(v, func(it store.Item, prefix []byte) bool {
			if items+prefixes >= rq.Limit || size >= request.PageBytes {
				return false
			}
			if prefix != nil {
				prefixes++
				size += len(prefix)
				w.Buf.B = protoout.Content(w.Buf.B, pagePrefixes, prefix)
				return w.Out.Spill()
			}
			if items++; !roomFor(w, it.Key, it.Value, TextValues.Unless(rq.KeysOnly)) {
				return false
			}
			w.Buf.B = appendItemField(w.Buf.B, pageItems, &it, rq.KeysOnly)
			if size += len(it.Key); !rq.KeysOnly {
				size += len(it.Value)
			}
			return w.Out.Spill()
		})
	}
	count := rq.Count(v, items, next)
	w.Buf.B = protoout.Uint(w.Buf.B, pageCount, count)
	if next != nil {
		w.Buf.B = protoout.Content(w.Buf.B, pageNext, rq.NextCursor(v.Revision(), count, next))
	}
	w.Buf.B = protoout.Content(w.Buf.B, pageCheck, rq.CheckOf(v, next).Check())
}

// InsertExpiry adds the fields expires_at and ttl to the JSON object at the end of b, and deadline unless
// deadlineMS is 0. It does nothing if unixMS is 0.
func InsertExpiry(b []byte, unixMS, ttlMS, deadlineMS uint64) []byte {
	if unixMS == 0 {
		return b
	}
	b = AppendText(append(b[:len(b)-1], ','), "expires_at", units.FormatDeadline(unixMS))
	if deadlineMS != 0 {
		b = AppendText(append(b, ','), "deadline", units.FormatDeadline(deadlineMS))
	}
	return append(AppendDuration(b, `,"ttl":`, ttlMS), '}')
}

// AppendErrorLine appends the last line of a stream that ends early.
func AppendErrorLine(b []byte, p *trivetpb.Problem) []byte {
	return append(AppendProblem(append(b, `{"type":"error","problem":`...), p), '}', '\n')
}

// AppendPrefix appends a common prefix as an object of a stream.
func AppendPrefix(b, prefix []byte) []byte {
	return strictjson.EscapeLineBreaks(append(strictjson.AppendBytes(append(b, '{'), "prefix", prefix), '}'), len(b))
}
