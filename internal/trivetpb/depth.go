package trivetpb

import "errors"

// ErrTooDeep is returned by UnmarshalVT and Decoder for messages nested more than 100 deep, which
// could otherwise overflow the stack. Trivet sends at most 37 levels, for 16 nested transactions.
var ErrTooDeep = errors.New("trivetpb: messages are nested more than 100 deep")

// The generated decoders decrement depth at each level of nesting (depth.sed). Counting down from maxDepth,
// reaching 0 is an error. Counting down from shallow, reaching leftOut leaves the message empty.
const (
	maxDepth = 100
	shallow  = -1
	leftOut  = shallow - maxDepth
	// deepest is the depth limit of UnmarshalDeep. It needs tens of megabytes of stack, well below Go's limit
	// of 1 GB on 64-bit systems.
	deepest = 100_000
)

// UnmarshalDeep is like UnmarshalVT, but allows much deeper nesting. Early releases had no depth limit, so they
// may have restored a backup with deeply nested results, and their snapshots must remain readable.
func (m *SnapshotRecord) UnmarshalDeep(data []byte) error { return m.unmarshalVT(data, deepest) }

func tooDeep(depth int) error {
	if depth == leftOut {
		return nil
	}
	return ErrTooDeep
}
