package h2

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2/hpack"
)

// What is remembered changes no byte, while fields enter and leave the table and the peer changes its size.
func TestFieldsAreEncodedAsHpackDoes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var e fieldEncoder
	e.hpack = hpack.NewEncoder(&e.block)
	var want bytes.Buffer
	plain, remembered := hpack.NewEncoder(&want), 0
	for i := range 20_000 {
		if r.IntN(200) == 0 {
			size := uint32(r.IntN(5) * r.IntN(1500))
			e.resize(size)
			plain.SetMaxDynamicTableSize(size)
		}
		fields := []hpack.HeaderField{{Name: ":status", Value: "200"}}
		for range r.IntN(4) {
			f := hpack.HeaderField{Name: fmt.Sprint("name-", r.IntN(3)), Value: fmt.Sprint(r.IntN(4)), Sensitive: r.IntN(10) == 0}
			if r.IntN(20) == 0 {
				f.Value = fmt.Sprint(i)
			}
			fields = append(fields, f)
		}
		want.Reset()
		for _, f := range fields {
			require.NoError(t, plain.WriteField(f))
		}
		require.Equal(t, want.Bytes(), e.encode(fields), "block %d", i)
		remembered = max(remembered, len(e.known))
	}
	require.Equal(t, mostKnown, remembered)
}
