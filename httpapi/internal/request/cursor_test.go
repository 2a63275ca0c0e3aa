package request

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCursorEncodingIsStableAndDetectsCorruption(t *testing.T) {
	cur := cursor{revision: 7, count: 300, identity: 0xdeadbeef, position: []byte("k\x00")}
	text := cur.String()
	require.Equal(t, "AQesAt6tvu9rAECkhTg", text, "the format is fixed: cursors live across an upgrade")
	got, p := parseCursor(text)
	require.Nil(t, p)
	require.Equal(t, cur, got)
	for i := range text {
		changed := []byte(text)
		if changed[i]++; changed[i] == text[i] {
			continue
		}
		_, p := parseCursor(string(changed))
		require.NotNil(t, p, "byte %d", i)
	}
}
