package trivetpb

import "google.golang.org/protobuf/encoding/protowire"

// A tag combines a field number and a wire type. The fast path handles only one-byte tags (fields 1 to 15) of
// these two types.
const (
	varint    = byte(protowire.VarintType)
	delimited = byte(protowire.BytesType)
	// noTag marks input that the fast path cannot decode.
	noTag = 0
)

// nextField splits the first field off data. Depending on the wire type, it returns a number or non-nil content
// with clipped capacity. For malformed or unsupported input it returns noTag and no rest.
//
// The results are not a struct, because Go would keep one of that size in memory rather than in registers,
// which doubles the decoding time.
func nextField(data []byte) (tag byte, number uint64, content, rest []byte) {
	if len(data) < 2 || data[0] < 1<<3 || data[0] >= 0x80 {
		return noTag, 0, nil, nil
	}
	// The varint that follows, a value or a length, usually has one or two bytes.
	tag, number, end := data[0], uint64(data[1]), 2
	switch {
	case number < 0x80:
	case len(data) > 2 && data[2] < 0x80:
		number, end = number&0x7f|uint64(data[2])<<7, 3
	default:
		if number, end = protowire.ConsumeVarint(data[1:]); end < 0 {
			return noTag, 0, nil, nil
		}
		end++
	}
	switch data = data[end:]; {
	case tag&7 == varint:
		return tag, number, nil, data
	case tag&7 == delimited && number <= uint64(len(data)):
		return tag, 0, data[:number:number], data[number:]
	}
	return noTag, 0, nil, nil
}
