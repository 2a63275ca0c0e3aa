package client

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

// Gets and puts without options are encoded by hand, to the bytes that the generated code makes. The sizes lie around those at which a
// length takes a byte more.
func TestPlainCallsAreEncodedAsByTheGeneratedCode(t *testing.T) {
	var a call
	requireWire := func(op *trivetpb.Op) {
		t.Helper()
		want, err := (&trivetpb.BatchOp{Op: op}).MarshalVT()
		require.NoError(t, err)
		require.Equal(t, want, a.wire)
	}
	for n := range 140 {
		key := strings.Repeat("k", n+1)
		a.encodeGet(key)
		requireWire(&trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(key)}}})
		for _, size := range []int{0, n, 1<<14 - n} {
			value := []byte(strings.Repeat("v", size))
			a.encodePut("k", value, &noParams)
			requireWire(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("k"), Value: value}}})
		}
	}
}
