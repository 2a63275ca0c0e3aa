package trivetpb

import "google.golang.org/protobuf/encoding/protowire"

// A tag is the number of a field and its wire type. Only those of one byte are decoded here, so fields up to 15, and only these two types.
const (
	varint    = byte(protowire.VarintType)
	delimited = byte(protowire.BytesType)
	// noTag is that of no field.
	noTag = 0
)

// nextField cuts a field from the front. It has a number or content, as its tag says. Content is never nil then, and its capacity is clipped.
// For what is no field, or not for here, the tag is noTag and there is no rest.
//
// The results are not a struct, because Go keeps one of that size in memory and not in registers: decoding would take twice as long.
func nextField(data []byte) (tag byte, number uint64, content, rest []byte) {
	if len(data) < 2 || data[0] < 1<<3 || data[0] >= 0x80 {
		return noTag, 0, nil, nil
	}
	// A number or a length follows, mostly of one byte or two.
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
