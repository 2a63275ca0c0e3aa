package cli

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unicode/utf16"
	"unicode/utf8"
)

// TextOf converts a document to UTF-8 without a byte order mark. Editors also save UTF-16, such as
// Notepad and PowerShell.
func TextOf(b []byte) ([]byte, error) {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(b, []byte{0xEF, 0xBB, 0xBF}):
		b = b[3:]
	case bytes.HasPrefix(b, []byte{0xFF, 0xFE}):
		order, b = binary.LittleEndian, b[2:]
	case bytes.HasPrefix(b, []byte{0xFE, 0xFF}):
		order, b = binary.BigEndian, b[2:]
	}
	if order != nil {
		if len(b)%2 != 0 {
			return nil, errors.New("it is UTF-16, and ends in half a character: save it again, as UTF-8")
		}
		units := make([]uint16, len(b)/2)
		for i := range units {
			units[i] = order.Uint16(b[2*i:])
		}
		b = []byte(string(utf16.Decode(units)))
	}
	if !utf8.Valid(b) {
		return nil, errors.New("it is not UTF-8 text: save it again, as UTF-8")
	}
	return b, nil
}
