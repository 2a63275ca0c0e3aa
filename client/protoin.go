package client

import (
	"encoding/binary"
	"errors"
	"math/bits"
)

// Hand-written protobuf decoding of the items of gets and pages (trivet.proto). The generated code allocates a
// message per item and copies each field separately, which would dominate the cost of a list. Unknown fields are
// skipped.

var errMalformed = errors.New("malformed protobuf message")

// protoField reads the next field of b, and returns its field number and its varint or bytes. The field number
// is negated for fixed-size wire types. ok is false if b is malformed.
func protoField(b []byte) (field int, number uint64, data, rest []byte, ok bool) {
	tag, n := uvarint(b)
	if n <= 0 || tag>>3 == 0 || tag>>3 > 1<<29 {
		return 0, 0, nil, nil, false
	}
	b = b[n:]
	field = int(tag >> 3)
	switch tag & 7 {
	case 0:
		if number, n = uvarint(b); n <= 0 {
			return 0, 0, nil, nil, false
		}
		return field, number, nil, b[n:], true
	case 2:
		size, n := uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return 0, 0, nil, nil, false
		}
		end := n + int(size)
		return field, 0, b[n:end:end], b[end:], true
	case 1:
		if len(b) >= 8 {
			return -field, 0, nil, b[8:], true
		}
	case 5:
		if len(b) >= 4 {
			return -field, 0, nil, b[4:], true
		}
	}
	return 0, 0, nil, nil, false
}

// uvarint is binary.Uvarint with fast paths for one byte, the common case, and for up to four bytes.
func uvarint(b []byte) (uint64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), 1
	}
	return longUvarint(b)
}

func longUvarint(b []byte) (uint64, int) {
	const highs = 0x80808080
	if len(b) >= 4 {
		x := binary.LittleEndian.Uint32(b)
		// The varint ends at the first byte whose high bit is clear. Mask out the bytes after it.
		if last := bits.TrailingZeros32(^x & highs); last < 32 {
			x &= 1<<(last+1) - 1
			return uint64(x&0x7f | x>>1&(0x7f<<7) | x>>2&(0x7f<<14) | x>>3&(0x7f<<21)), last/8 + 1
		}
	}
	return binary.Uvarint(b)
}

// rawItem is an item whose key and value still alias the input buffer.
type rawItem struct {
	key, value []byte
	Item
}

// plainItemTags is a bit set of the one-byte tags of an Item's fields 1 to 5: key, value, revisions and
// version.
const plainItemTags uint64 = 1<<(1<<3|2) | 1<<(2<<3|2) | 1<<(3<<3) | 1<<(4<<3) | 1<<(5<<3)

// read decodes an item. err reports malformed data, and lacks reports a missing required field.
func (it *rawItem) read(b []byte) (err, lacks error) {
	for len(b) > 0 {
		// Fast path: required fields have one-byte tags, and usually varints of one or two bytes. Using only
		// protoField would take twice as long.
		if tag := b[0]; tag < 64 && plainItemTags>>tag&1 != 0 && len(b) > 1 {
			number, n := uint64(b[1]), 1
			if number >= 0x80 {
				if len(b) > 2 && b[2] < 0x80 {
					number, n = number&0x7f|uint64(b[2])<<7, 2
				} else if number, n = longUvarint(b[1:]); n <= 0 {
					return errMalformed, nil
				}
			}
			b = b[1+n:]
			switch tag {
			case 3 << 3:
				it.CreateRevision = number
				continue
			case 4 << 3:
				it.ModRevision = number
				continue
			case 5 << 3:
				it.Version = number
				continue
			}
			if number > uint64(len(b)) {
				return errMalformed, nil
			}
			if tag == 1<<3|2 {
				it.key = b[:number:number]
			} else {
				it.value = b[:number:number]
			}
			b = b[number:]
			continue
		}
		field, number, data, rest, ok := protoField(b)
		if !ok {
			return errMalformed, nil
		}
		b = rest
		// Check the wire type of the known fields. protoField negates the numbers of fixed-size fields.
		if n := max(field, -field); n <= 7 && (field < 0 || (n <= 2) != (data != nil)) {
			return errMalformed, nil // wrong wire type
		}
		switch field {
		case 1: // reached only with an overlong tag encoding
			it.key = data
		case 2:
			it.value = data
		case 3:
			it.CreateRevision = number
		case 4:
			it.ModRevision = number
		case 5:
			it.Version = number
		case 6:
			it.Lease = number
		case 7:
			it.Evictable = number != 0
		}
	}
	return nil, it.missingField(len(it.key))
}

// missingField returns an error if the item, whose key has the given length, lacks a required field.
func (it *Item) missingField(keyBytes int) error {
	switch {
	case keyBytes == 0:
		return missing("key")
	case it.ModRevision == 0 || it.CreateRevision == 0 || it.Version == 0:
		return errNoRevisions
	}
	return nil
}

var errNoRevisions = missing("mod_revision, create_revision or version")
