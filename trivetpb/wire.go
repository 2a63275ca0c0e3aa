package trivetpb

import "google.golang.org/protobuf/encoding/protowire"

// field is one field of a message, of one of the two kinds that there are here.
type field struct {
	number protowire.Number
	kind   protowire.Type // another one: it is no field, or not for here
	varint uint64
	bytes  []byte // never nil where it is the kind; its capacity is clipped
}

// noField is of no kind that is decoded here.
var noField = field{kind: protowire.EndGroupType}

// nextField cuts a field from the front. Those with a number above 15, whose tags have more than a byte, are not for here.
func nextField(data []byte) (f field, rest []byte) {
	if len(data) < 2 || data[0] < 1<<3 || data[0] >= 0x80 {
		return noField, nil
	}
	f.number, f.kind = protowire.Number(data[0]>>3), protowire.Type(data[0]&7)
	// A number or a length follows, mostly of one byte or two.
	number, end := uint64(data[1]), 2
	switch {
	case number < 0x80:
	case len(data) > 2 && data[2] < 0x80:
		number, end = number&0x7f|uint64(data[2])<<7, 3
	default:
		if number, end = protowire.ConsumeVarint(data[1:]); end < 0 {
			return noField, nil
		}
		end++
	}
	switch data = data[end:]; {
	case f.kind == protowire.VarintType:
		f.varint = number
		return f, data
	case f.kind == protowire.BytesType && number <= uint64(len(data)):
		f.bytes = data[:number:number]
		return f, data[number:]
	}
	return noField, nil
}
