package encode

import (
	"encoding/base64"
	"slices"
	"unicode/utf8"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// Writer encodes a response of any size into a buffer that its output may send between two pieces.
type Writer struct {
	Buf       *Buffer
	MediaType string
	Values    ValueForm
	Out       Output
}

// Output is the destination of a writer. Its methods may send and replace the bytes in the writer's buffer.
type Output interface {
	// Room waits until the buffer may grow by size bytes. It returns false if the response has failed.
	Room(size int) bool
	// Spare reports, without waiting or sending, whether the buffer may have size bytes in total.
	Spare(size int) bool
	// Spill sends the buffer if it is full. It returns false if the response has failed.
	Spill() bool
	// RemainingMS returns the time until the key of a successful operation expires, or 0 if there is no expiry
	// to report.
	RemainingMS(op *trivetpb.Op, res *trivetpb.Result) uint64
}

// appendArray appends an array of n small elements. Between two of them, the output may send what it has.
func (w *Writer) appendArray(n int, element func(b []byte, i int) []byte) {
	w.appendEach(n, func(i int) { w.Buf.B = element(w.Buf.B, i) })
}

// appendEach is appendArray for elements that append themselves, because they may need room.
func (w *Writer) appendEach(n int, element func(i int)) {
	w.Buf.B = append(w.Buf.B, '[')
	for i := range n {
		if i > 0 {
			w.Buf.B = append(w.Buf.B, ',')
		}
		if element(i); !w.Out.Spill() {
			return
		}
	}
	w.Buf.B = append(w.Buf.B, ']')
}

// appendList appends the entries that are valid UTF-8 as a JSON array in the field name. Any other entries
// follow in base64, in a second field whose name has the suffix 64.
func appendList[T ~string | ~[]byte](w *Writer, name string, entries []T) {
	text := func(entry T) bool { return utf8.ValidString(string(entry)) }
	list := func(name string, wanted bool, write func(b []byte, entry T) []byte) {
		w.Buf.B = strictjson.AppendString(w.Buf.B, name)
		w.Buf.B = append(w.Buf.B, ':', '[')
		first := true
		for _, entry := range entries {
			if text(entry) != wanted {
				continue
			}
			if !first {
				w.Buf.B = append(w.Buf.B, ',')
			}
			first = false
			w.Buf.B = write(w.Buf.B, entry)
			if !w.Out.Spill() {
				return
			}
		}
		w.Buf.B = append(w.Buf.B, ']')
	}
	list(name, true, strictjson.AppendString[T])
	if slices.ContainsFunc(entries, func(entry T) bool { return !text(entry) }) {
		w.Buf.B = append(w.Buf.B, ',')
		list(name+"64", false, func(b []byte, entry T) []byte {
			b = append(b, '"')
			b = base64.StdEncoding.AppendEncode(b, []byte(entry))
			return append(b, '"')
		})
	}
}

// roomFor reserves memory for an encoded key and value, waiting if necessary. It returns false if the response
// has failed.
func roomFor[K ~string | ~[]byte](w *Writer, key K, value []byte, form ValueForm) bool {
	if form == noValues {
		value = nil
	}
	size := len(key) + len(value)
	if w.MediaType == media.Protobuf {
		return w.Out.Room(size + itemFramingBytes)
	}
	// Try the worst-case size first, because computing the exact one takes almost as long as encoding.
	if most := strictjson.MaxExpansion*size + itemFramingBytes; size <= SpillBytes && w.Out.Spare(len(w.Buf.B)+most) {
		return true
	}
	size = strictjson.EncodedLen(strictjson.TextOf(key)) + strictjson.EncodedLen(strictjson.TextOf(value))
	if w.MediaType == media.NDJSON {
		size += strictjson.LineBreakGrowth([]byte(key)) + strictjson.LineBreakGrowth(value)
	}
	return w.Out.Room(size + itemFramingBytes)
}
