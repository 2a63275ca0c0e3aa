// Package textfile decodes text files as editors and shells save them: UTF-8 with or without a byte
// order mark, or UTF-16 with one. It uses only the standard library, because the client imports it.
package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	// ErrNotUTF8 reports text in an unsupported encoding.
	ErrNotUTF8  = errors.New("not UTF-8 text: save the file as UTF-8")
	errBadUTF16 = errors.New("truncated or invalid UTF-16 text: save the file as UTF-8")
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
// is passed through unvalidated. NewReader blocks until it has read three bytes or r ends.
func NewReader(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	head, err := in.Peek(3)
	if err != nil { // Peek consumes the error, and r may not repeat it
		in = bufio.NewReader(io.MultiReader(bytes.NewReader(head), failingReader{err}))
	}
	skip := func(mark string) bool {
		found := bytes.HasPrefix(head, []byte(mark))
		if found {
			_, _ = in.Discard(len(mark)) // cannot fail: Peek has buffered the mark
		}
		return found
	}
	switch {
	case skip("\xff\xfe"):
		return &utf16Reader{in: in, order: binary.LittleEndian}
	case skip("\xfe\xff"):
		return &utf16Reader{in: in, order: binary.BigEndian}
	}
	skip("\ufeff")
	return in
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

type utf16Reader struct {
	in      *bufio.Reader
	order   binary.ByteOrder
	unit    [2]byte
	decoded bytes.Buffer
	err     error // returned once decoded is empty
}

func (r *utf16Reader) Read(p []byte) (int, error) {
	// Return what is available instead of waiting for a slow pipe.
	for r.err == nil && r.decoded.Len() < len(p) && (r.decoded.Len() == 0 || r.in.Buffered() > 0) {
		r.err = r.decodeRune()
	}
	if r.decoded.Len() == 0 {
		return 0, r.err
	}
	return r.decoded.Read(p)
}

func (r *utf16Reader) decodeRune() error {
	c, err := r.readUnit()
	if err != nil {
		return err
	}
	if utf16.IsSurrogate(c) {
		low, err := r.readUnit()
		if err != nil && err != io.EOF {
			return err
		}
		if c = utf16.DecodeRune(c, low); err != nil || c == utf8.RuneError {
			return errBadUTF16
		}
	}
	r.decoded.WriteRune(c)
	return nil
}

func (r *utf16Reader) readUnit() (rune, error) {
	_, err := io.ReadFull(r.in, r.unit[:])
	if err == io.ErrUnexpectedEOF {
		err = errBadUTF16
	}
	return rune(r.order.Uint16(r.unit[:])), err
}
