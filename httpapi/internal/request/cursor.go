package request

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"

	"trivet/internal/trivetpb"
)

// cursor says where a page of a range ended, so that the next page can continue there. Callers get it as opaque
// text:
//
//	byte 0      the format, 1
//	uvarint     revision: that of the first page, and so of all pages
//	uvarint     count: the number of keys in the whole range
//	4 bytes     the CRC-32C of the range that was requested (Range.identity)
//	…           position
//	4 bytes     CRC-32C of everything before
//
// in base64 for URLs, without padding. The checksum finds cursors that were cut off or mistyped. It does not
// prevent forgery, and need not: a forged cursor reads nothing that a range could not read.
type cursor struct {
	revision uint64
	count    uint64
	identity uint32
	// position is the key where the next page starts, inclusive. In reverse it is where the next
	// page ends, exclusive.
	position []byte
}

const cursorFormat = 1

// maxCursorText is longer than any cursor: a position is a key and at most one more byte.
const maxCursorText = (1+2*binary.MaxVarintLen64+4+maxKeyBytes+1+4)*4/3 + 3

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (cur cursor) String() string { return base64.RawURLEncoding.EncodeToString(cur.bytes()) }

func (cur cursor) bytes() []byte {
	b := make([]byte, 0, 32+len(cur.position))
	b = append(b, cursorFormat)
	b = binary.AppendUvarint(b, cur.revision)
	b = binary.AppendUvarint(b, cur.count)
	b = binary.BigEndian.AppendUint32(b, cur.identity)
	b = append(b, cur.position...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// parseCursor parses a cursor that String has made, and refuses any other text.
func parseCursor(text string) (cursor, *trivetpb.Problem) {
	malformed := Invalid("parameter cursor is invalid: use the next value of the previous page")
	if len(text) > maxCursorText {
		return cursor{}, malformed
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(b) < 1+1+1+4+4 || b[0] != cursorFormat {
		return cursor{}, malformed
	}
	b, sum := b[:len(b)-4], b[len(b)-4:]
	if binary.BigEndian.Uint32(sum) != crc32.Checksum(b, castagnoli) {
		return cursor{}, malformed
	}
	var cur cursor
	rest := b[1:]
	for _, n := range []*uint64{&cur.revision, &cur.count} {
		v, size := binary.Uvarint(rest)
		if size <= 0 || v > MaxNumber {
			return cursor{}, malformed
		}
		*n, rest = v, rest[size:]
	}
	if len(rest) < 4 || cur.revision == 0 {
		return cursor{}, malformed
	}
	cur.identity, cur.position = binary.BigEndian.Uint32(rest), rest[4:]
	if cur.String() != text {
		return cursor{}, malformed
	}
	return cur, nil
}
