package trivetpb

import "errors"

// ErrTooDeep is returned by UnmarshalVT and Decoder for messages nested more than 100 deep, which
// could otherwise overflow the stack. Trivet sends at most 37 levels, for 16 nested transactions.
var ErrTooDeep = errors.New("trivetpb: messages are nested more than 100 deep")

// The generated decoders count the levels down (depth.sed). From maxDepth they come to
// 0, which is an error; from shallow to leftOut, where a message stays empty.
const (
	maxDepth = 100
	shallow  = -1
	leftOut  = shallow - maxDepth
	// deepest takes tens of megabytes of stack, of the gigabyte that there may be.
	deepest = 100_000
)

// UnmarshalDeep is like UnmarshalVT for state records from early releases, which had no depth limit
// and could restore more deeply nested results.
func (m *SnapshotRecord) UnmarshalDeep(data []byte) error { return m.unmarshalVT(data, deepest) }

func tooDeep(depth int) error {
	if depth == leftOut {
		return nil
	}
	return ErrTooDeep
}
