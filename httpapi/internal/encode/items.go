package encode

import (
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// appendItem appends an item of the store as JSON. With noValues, it has the value's size instead.
func appendItem(b []byte, it store.Item, form ValueForm) []byte {
	b = append(b, '{')
	b = appendItemFields(b, it.Key, it.Value, it.CreateRevision, it.ModRevision, it.Version, it.Lease, it.Evictable, form)
	if form == noValues {
		b = AppendNumber(b, `,"size":`, uint64(len(it.Value)))
	}
	return append(b, '}')
}

// AppendItem reserves memory for the item, waiting if necessary, and appends the item as JSON.
func (w *Writer) AppendItem(it store.Item, form ValueForm) {
	if !roomFor(w, it.Key, it.Value, form) {
		return
	}
	at := len(w.Buf.B)
	if w.Buf.B = appendItem(w.Buf.B, it, form); w.MediaType == media.NDJSON {
		w.Buf.B = strictjson.EscapeLineBreaks(w.Buf.B, at)
	}
}

// appendProtoItem appends before, then an item of a result.
func (w *Writer) appendProtoItem(before string, it *trivetpb.Item, form ValueForm) {
	w.Buf.B = append(append(w.Buf.B, before...), '{')
	w.appendProtoItemFields(it, form)
	w.Buf.B = append(w.Buf.B, '}')
}

func (w *Writer) appendProtoItemFields(it *trivetpb.Item, form ValueForm) {
	if roomFor(w, it.Key, it.Value, form) {
		w.Buf.B = appendItemFields(w.Buf.B, it.Key, it.Value, it.CreateRevision, it.ModRevision, it.Version, it.Lease, it.Evictable, form)
	}
}

func appendItemFields[K ~string | ~[]byte](b []byte, key K, value []byte, create, mod, version, lease uint64, evictable bool, form ValueForm) []byte {
	b = strictjson.AppendBytes(b, "key", key)
	if form != noValues {
		b = appendValue(append(b, ','), value, form)
	}
	return appendItemNumbers(b, create, mod, version, lease, evictable)
}

func appendItemNumbers(b []byte, create, mod, version, lease uint64, evictable bool) []byte {
	b = AppendNumber(b, `,"create_revision":`, create)
	b = AppendNumber(b, `,"mod_revision":`, mod)
	b = AppendNumber(b, `,"version":`, version)
	b = AppendNumber(b, `,"lease":`, lease)
	if evictable {
		b = append(b, `,"evictable":true`...)
	}
	return b
}

// Item writes an item and a line break.
func (w *Writer) Item(it store.Item) {
	w.AppendItem(it, w.Values)
	w.Buf.B = append(w.Buf.B, '\n')
}
