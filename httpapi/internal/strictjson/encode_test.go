package strictjson

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every byte at every offset survives a round trip, in both the eight-byte path and the tail.
func TestStringEncodingRoundTripsEveryByteAtEveryOffset(t *testing.T) {
	for length := range 20 {
		for at := range length {
			for ch := range 256 {
				s := []byte("........................"[:length])
				s[at] = byte(ch)
				if ch >= 0x80 {
					s = []byte(string(s[:at]) + string(rune(ch)) + string(s[at+1:]))
				}
				b := AppendString(nil, s)
				var back string
				require.NoError(t, json.Unmarshal(b, &back), "%q", b)
				require.Equal(t, string(s), back)
			}
		}
	}
}
