package load

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhatCallersWriteCannotBeCompressed(t *testing.T) {
	const callers, writes, size = 4, 20, 251
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestCompression)
	require.NoError(t, err)
	for range callers {
		request := Writes(size, func(_ context.Context, _ *rand.Rand, value []byte) error {
			require.Len(t, value, size)
			_, err := w.Write(value)
			return err
		})
		for range writes {
			require.NoError(t, request(t.Context(), nil))
		}
	}
	require.NoError(t, w.Close())
	require.GreaterOrEqual(t, packed.Len(), callers*writes*size)
}

func TestTheValueOfAFailedWriteStaysAsItWas(t *testing.T) {
	var values, copies [][]byte
	failed := errors.New("no answer")
	request := Writes(16, func(_ context.Context, _ *rand.Rand, value []byte) error {
		values, copies = append(values, value), append(copies, bytes.Clone(value))
		return failed
	})
	for range 2 {
		require.ErrorIs(t, request(t.Context(), nil), failed)
	}
	require.Equal(t, copies, values)
}
