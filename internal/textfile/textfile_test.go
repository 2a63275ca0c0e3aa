package textfile

import (
	"bytes"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestDecodeAcceptsUTF8AndUTF16(t *testing.T) {
	const text = "n1=h:1 € 𝄞\r\n"
	utf16le := []byte{0xFF, 0xFE, 'n', 0, '1', 0, '=', 0, 'h', 0, ':', 0, '1', 0, ' ', 0, 0xAC, 0x20, ' ', 0, 0x34, 0xD8, 0x1E, 0xDD, '\r', 0, '\n', 0}
	utf16be := make([]byte, len(utf16le))
	for i := 0; i < len(utf16le); i += 2 {
		utf16be[i], utf16be[i+1] = utf16le[i+1], utf16le[i]
	}
	for _, saved := range [][]byte{[]byte(text), []byte("\xEF\xBB\xBF" + text), utf16le, utf16be} {
		got, err := Decode(saved)
		require.NoError(t, err)
		require.Equal(t, text, string(got))
		require.NoError(t, iotest.TestReader(NewReader(iotest.OneByteReader(bytes.NewReader(saved))), got))
	}
	for _, saved := range []string{"caf\xe9", "\xEF\xBB\xBFcaf\xe9"} {
		_, err := Decode([]byte(saved))
		require.ErrorContains(t, err, "save the file as UTF-8")
	}
}
