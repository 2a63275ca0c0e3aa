package h2

import (
	"bytes"
	"slices"

	"golang.org/x/net/http2/hpack"
)

// fieldEncoder encodes the header fields of a connection. Most are the same in each answer, and then are one byte: their place in a table
// (RFC 7541, section 6.1). It remembers those bytes while the table stays as it is, which saves hpack's four lookups for each.
type fieldEncoder struct {
	hpack *hpack.Encoder // writes to block
	block bytes.Buffer
	known []knownField
}

type knownField struct {
	field   hpack.HeaderField
	encoded byte
}

// mostKnown is how many fields are remembered.
const mostKnown = 8

// encode returns the block of these fields, which is valid until the next call.
func (e *fieldEncoder) encode(fields []hpack.HeaderField) []byte {
	e.block.Reset()
	for _, f := range fields {
		if i := slices.IndexFunc(e.known, func(k knownField) bool { return k.field == f }); i >= 0 {
			e.block.WriteByte(e.known[i].encoded)
			continue
		}
		before := e.block.Len()
		_ = e.hpack.WriteField(f) // a bytes.Buffer does not fail
		switch encoded := e.block.Bytes()[before:]; {
		case f.Sensitive: // it stays out of the table
		case len(encoded) > 1: // it may have entered the table, which moves all others
			e.forget()
		case len(e.known) < mostKnown:
			e.known = append(e.known, knownField{f, encoded[0]})
		}
	}
	return e.block.Bytes()
}

// resize gives the table the size that the peer has asked for.
func (e *fieldEncoder) resize(bytes uint32) {
	e.hpack.SetMaxDynamicTableSize(bytes)
	e.forget() // so hpack has the next field, before which it tells the peer
}

func (e *fieldEncoder) forget() { e.known = e.known[:0] }
