package protoout

import (
	"bytes"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

func delimited(b []byte, field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), content)
}

func TestUintAndBoolEncodingMatchesProtowire(t *testing.T) {
	for _, n := range []uint64{1, 127, 128, 1 << 14, math.MaxUint64} {
		want := protowire.AppendVarint(protowire.AppendTag(nil, 15, protowire.VarintType), n)
		require.Equal(t, want, Uint(nil, 15, n))
		require.Len(t, want, SizeUint(n))
	}
	require.Equal(t, Uint(nil, 3, 1), Bool(nil, 3, true))
}

func TestZeroValuesAreLeftOut(t *testing.T) {
	require.Empty(t, Content(Bool(Uint(nil, 1, 0), 2, false), 3, ""))
	require.Zero(t, SizeUint(0)+SizeContent(0))
}

// encoded is a Generated. Like generated code, it fills the buffer from the end.
type encoded []byte

func (e encoded) SizeVT() int { return len(e) }

func (e encoded) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(e):], e), nil
}

// The buffer's spare capacity is zero, enough for the tag and the length, or more than needed.
func TestMessageAppendsALengthDelimitedFieldWithAnySpareCapacity(t *testing.T) {
	for _, size := range []int{0, 1, 200} {
		content := bytes.Repeat([]byte("v"), size)
		for _, room := range []int{0, 2, 1000} {
			before := append(make([]byte, 0, 1+room), 'b')
			require.Equal(t, delimited([]byte("b"), 5, content), Message(before, 5, encoded(content)))
		}
	}
}

// The sizes lie around those at which the length of the content, or of one of the messages, takes a byte more. The guesses are too low, too high and right.
func TestNestedMessageLengthPrefixesAreCorrectAtVarintBoundaries(t *testing.T) {
	random := make([]byte, 1<<21+1)
	rand.NewChaCha8([32]byte{}).Read(random)
	for _, edge := range []int{1 << 7, 1 << 14, 1 << 21} {
		for size := edge - 12; size <= edge+1; size++ {
			content := random[:size]
			b, outer := Open([]byte("before"), 1, edge)
			b, inner := Open(b, 2, 0)
			b = Close(Content(b, 3, content), inner)
			b, empty := Open(b, 4, edge)
			b = Close(Close(b, empty), outer)
			field := delimited(nil, 3, content)
			require.Equal(t, len(field), SizeContent(size))
			require.True(t, bytes.Equal(delimited([]byte("before"), 1, delimited(delimited(nil, 2, field), 4, nil)), b), size)
		}
	}
}
