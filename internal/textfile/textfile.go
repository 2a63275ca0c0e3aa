// Package textfile decodes text files as editors and shells save them: UTF-8 with or without a byte
// order mark, or UTF-16 with one.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	// ErrNotUTF8 reports text in an unsupported encoding.
	ErrNotUTF8     = errors.New("not UTF-8 text: save the file as UTF-8")
	errUndecodable = errors.New("the text is truncated, or invalid in its encoding: save the file as UTF-8")
)

// Decode returns data as valid UTF-8 without a byte order mark.
func Decode(data []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(data)))
	if err != nil {
		return nil, err
	}
	if !utf8.Valid(text) {
		return nil, ErrNotUTF8
	}
	return text, nil
}

// NewReader returns a reader that strips a byte order mark and converts UTF-16 to UTF-8. Other input
// is passed through unvalidated.
func NewReader(r io.Reader) io.Reader { return NewEncodedReader(r, encoding.Nop) }

// NewEncodedReader is like NewReader, but decodes input without a byte order mark as enc.
func NewEncodedReader(r io.Reader, enc encoding.Encoding) io.Reader {
	return transform.NewReader(r, lossless{unicode.BOMOverride(enc.NewDecoder())})
}

// lossless fails where a decoder replaces invalid input with U+FFFD.
type lossless struct{ transform.Transformer }

func (l lossless) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = l.Transformer.Transform(dst, src, atEOF)
	added := bytes.Count(dst[:nDst], []byte("\ufffd")) - bytes.Count(src[:nSrc], []byte("\ufffd"))
	for i := 0; added > 0 && i+1 < nSrc; i += 2 {
		if unit := string(src[i : i+2]); unit == "\xfd\xff" || unit == "\xff\xfd" { // U+FFFD in UTF-16
			added--
		}
	}
	if added > 0 {
		return 0, 0, errUndecodable
	}
	return nDst, nSrc, err
}
