package textfile

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/charmap"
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
	for _, saved := range []string{"caf\xe9", "\xEF\xBB\xBFcaf\xe9", "\xFF\xFEx", "\xFF\xFE\x34\xD8", "\xFF\xFE\x34\xD8a\x00"} {
		_, err := Decode([]byte(saved))
		require.ErrorContains(t, err, "save the file as UTF-8")
	}
}

func TestAReplacementCharacterIsReadOnlyIfTheInputHasIt(t *testing.T) {
	for _, saved := range []string{"\ufffd", "\ufeff\ufffd", "\xFF\xFE\xFD\xFF", "\xFE\xFF\xFF\xFD"} {
		require.NoError(t, iotest.TestReader(NewReader(iotest.OneByteReader(strings.NewReader(saved))), []byte("\ufffd")))
	}
	text, err := io.ReadAll(NewEncodedReader(strings.NewReader("caf\x81"), charmap.Windows1252))
	require.Error(t, err)
	require.NotContains(t, string(text), "\ufffd")
}

func TestValidTextDoesNotHideAnUnpairedSurrogate(t *testing.T) {
	// In UTF-16LE, the bytes of U+FFFD in the other byte order span the characters U+FF0C and U+56FD.
	const valid = "\xff\xfe\x0c\xff\xfd\x56"
	text, err := Decode([]byte(valid + "\xfd\xff"))
	require.NoError(t, err)
	require.Equal(t, "\uff0c\u56fd\ufffd", string(text))
	_, err = Decode([]byte(valid + "\x00\xd8a\x00"))
	require.Error(t, err)
}
