package strictjson

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// The eight-byte check finds every quote, backslash and control character, regardless of the adjacent bytes.
func TestEightByteScanFindsEveryByteThatNeedsEscaping(t *testing.T) {
	for _, beside := range []byte{' ', '!', '#', 'A', '[', ']', 0x7f, 0x80, 0xff} {
		for b := range 256 {
			for at := range 8 {
				text := bytes.Repeat([]byte{beside}, 8)
				text[at] = byte(b)
				require.Equal(t, b >= ' ' && b != '"' && b != '\\', plain(eight(string(text), 0)), "%q at %d", b, at)
			}
		}
	}
}
