package jsondoc

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// special finds the first byte of a little-endian word that needs attention in a string: a quote, a backslash,
// a control character or a non-ASCII byte. It sets that byte's high bit in the result; the bits of later bytes
// are meaningless.
func special(word uint64) uint64 {
	const each = 0x0101010101010101
	return (word | (word - ' '*each) | ((word ^ '"'*each) - each) | ((word ^ '\\'*each) - each)) & (0x80 * each)
}

// scanString returns the offset after the string at i, and whether the string has escapes.
func scanString(text []byte, i int) (end int, escaped bool) {
	if at(text, i) != '"' {
		return invalid, false
	}
	for i++; i < len(text); {
		if len(text)-i >= 8 {
			found := special(binary.LittleEndian.Uint64(text[i:]))
			if i += bits.TrailingZeros64(found) / 8; found == 0 {
				continue
			}
		}
		size := 1
		switch c := text[i]; {
		case c == '"':
			return i + 1, escaped
		case c < ' ':
			return invalid, false
		case c == '\\':
			if _, size = unescape(text[i:]); size == 0 {
				return invalid, false
			}
			escaped = true
		case c >= utf8.RuneSelf:
			if _, size = utf8.DecodeRune(text[i:]); size == 1 {
				return invalid, false
			}
		}
		i += size
	}
	return invalid, false
}

// unescape decodes the escape sequence at the start of b. The size is 0 if it is invalid.
func unescape(b []byte) (r rune, size int) {
	if at(b, 1) == '"' { // the usual escape, in a string that holds JSON
		return '"', 2
	}
	if i := strings.IndexByte(`"\/bfnrt`, at(b, 1)); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}
	r, ok := codeUnit(b)
	if !ok {
		return 0, 0
	}
	if !utf16.IsSurrogate(r) {
		return r, 6
	}
	low, _ := codeUnit(b[6:])
	if r = utf16.DecodeRune(r, low); r == utf8.RuneError {
		return 0, 0
	}
	return r, 12
}

// codeUnit decodes \uXXXX.
func codeUnit(b []byte) (rune, bool) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), err == nil
}

// ObjectInString parses a double-encoded object: a JSON string whose content is a JSON object. It returns nil
// if text is not such a string.
func ObjectInString(text []byte) *Document {
	if text = bytes.Trim(text, " \t\r\n"); !bytes.HasPrefix(text, []byte(`"{`)) || !Valid(text) {
		return nil
	}
	if d := new(Document); d.Parse(unquote(text)) {
		return d
	}
	return nil
}

// unquote returns the content of a valid string. It copies only if there are escapes.
func unquote(quoted []byte) []byte {
	b := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(b, '\\') < 0 {
		return b
	}
	return appendUnescaped(make([]byte, 0, len(b)), b)
}

// AppendUnquoted appends the content of a JSON string. As in encoding/json, an unpaired surrogate becomes U+FFFD.
func AppendUnquoted(out, quoted []byte) []byte { return appendUnescaped(out, quoted[1:len(quoted)-1]) }

// appendUnescaped appends the decoded content b of a valid string.
func appendUnescaped(out, b []byte) []byte {
	for i := bytes.IndexByte(b, '\\'); i >= 0; i = bytes.IndexByte(b, '\\') {
		r, size := unescape(b[i:])
		if size == 0 {
			r, size = utf8.RuneError, min(len(`\ud800`), len(b)-i)
		}
		out, b = utf8.AppendRune(append(out, b[:i]...), r), b[i+size:]
	}
	return append(out, b...)
}

// appendQuoted appends s, which must be valid UTF-8, as a string.
func appendQuoted(out []byte, s string) []byte {
	const hex = "0123456789abcdef"
	out = append(out, '"')
	for _, c := range []byte(s) {
		switch {
		case c == '"' || c == '\\':
			out = append(out, '\\', c)
		case c < ' ':
			out = append(out, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			out = append(out, c)
		}
	}
	return append(out, '"')
}
