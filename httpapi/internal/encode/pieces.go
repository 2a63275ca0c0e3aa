package encode

import (
	"encoding/base64"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/protoout"
	"trivet/store"
)

// A watch sends a frame of any size from a small buffer. These encoders produce the same bytes as those
// of items.go and proto.go, except that they escape Unicode line breaks, and let a Spiller send the
// buffer between the pieces of a value.

// Spiller may send what was encoded so far. It returns the buffer to continue with.
type Spiller interface{ Spill(b []byte) []byte }

// neverSpill encodes into one buffer.
type neverSpill struct{}

func (neverSpill) Spill(b []byte) []byte { return b }

// ValuePieceBytes is the size of the pieces in which a value is encoded. A piece fits into PieceBytes in any
// encoding, and its size is a multiple of three, so that base64 needs no padding between pieces.
const ValuePieceBytes = 2400

// appendPieces appends data with encode, one piece at a time.
func appendPieces(b, data []byte, out Spiller, encode func(b, piece []byte) []byte) []byte {
	for ; len(data) > ValuePieceBytes; data = data[ValuePieceBytes:] {
		b = out.Spill(encode(b, data[:ValuePieceBytes]))
	}
	return encode(b, data)
}

// appendTextPieces is appendPieces for valid UTF-8. It cuts between characters, so that it can escape line breaks.
func appendTextPieces(b, text []byte, out Spiller, encode func(b, piece []byte) []byte) []byte {
	for len(text) > ValuePieceBytes {
		n := ValuePieceBytes
		for !utf8.RuneStart(text[n]) {
			n--
		}
		b, text = out.Spill(strictjson.EscapeLineBreaks(encode(b, text[:n]), len(b))), text[n:]
	}
	return strictjson.EscapeLineBreaks(encode(b, text), len(b))
}

func streamKey(b []byte, key string) []byte {
	return strictjson.EscapeLineBreaks(strictjson.AppendBytes(b, "key", key), len(b))
}

func appendRaw(b, piece []byte) []byte { return append(b, piece...) }

func appendEscaped(b, piece []byte) []byte {
	return strictjson.AppendEscaped(b, strictjson.TextOf(piece))
}

// streamItemFields is appendItemFields in pieces.
func streamItemFields(b []byte, it *store.Item, form ValueForm, out Spiller) []byte {
	b = append(streamKey(b, it.Key), ',')
	switch {
	case form.embeds(it.Value):
		b = appendTextPieces(append(b, `"json":`...), it.Value, out, appendOnOneLine)
	case utf8.Valid(it.Value):
		b = append(appendTextPieces(append(b, `"value":"`...), it.Value, out, appendEscaped), '"')
	default:
		b = append(appendPieces(append(b, `"value64":"`...), it.Value, out, base64.StdEncoding.AppendEncode), '"')
	}
	return appendItemNumbers(b, it.CreateRevision, it.ModRevision, it.Version, it.Lease, it.Evictable)
}

// streamItemField is appendItemField in pieces.
func streamItemField(b []byte, field protowire.Number, it *store.Item, out Spiller) []byte {
	b = protoout.Content(protoout.Len(b, field, sizeItem(it, false)), itemKey, it.Key)
	if len(it.Value) > 0 {
		b = appendPieces(protoout.Len(b, itemValue, len(it.Value)), it.Value, out, appendRaw)
	}
	return appendProtoItemNumbers(b, it)
}
