package strictjson

import (
	"encoding/base64"
	"unicode/utf8"
	"unsafe"
)

// String encoding dominates the cost of a page of values, so the scan for escapes checks eight bytes at a time.

const hexDigits = "0123456789abcdef"

// TextOf converts s to a string without copying. s must not change while the result is in use.
func TextOf[T ~string | ~[]byte](s T) string {
	return *(*string)(unsafe.Pointer(&s)) // a slice header begins with a string header
}

// eight returns s[i:i+8] as a little-endian integer.
func eight(s string, i int) uint64 {
	_ = s[i+7]
	return uint64(s[i]) | uint64(s[i+1])<<8 | uint64(s[i+2])<<16 | uint64(s[i+3])<<24 |
		uint64(s[i+4])<<32 | uint64(s[i+5])<<40 | uint64(s[i+6])<<48 | uint64(s[i+7])<<56
}

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// plain reports whether none of the eight bytes in x needs escaping. (x - n·ones) &^ x & highs is not 0 if, and
// only if, a byte of x is less than n, for n up to 128: see "Bit Twiddling Hacks", S. E. Anderson, "Determine
// if a word has a byte less than n".
func plain(x uint64) bool {
	quote, backslash := x^(ones*'"'), x^(ones*'\\')
	return ((x-ones*' ')&^x|(quote-ones)&^quote|(backslash-ones)&^backslash)&highs == 0
}

// AppendString appends s, which must be valid UTF-8, as a JSON string.
func AppendString[T ~string | ~[]byte](b []byte, s T) []byte { return appendQuoted(b, TextOf(s)) }

func appendQuoted(b []byte, s string) []byte { return append(AppendEscaped(append(b, '"'), s), '"') }

// MaxExpansion is the most bytes that one byte takes in a JSON string.
const MaxExpansion = len(`\u0000`)

// EncodedLen returns how many bytes AppendBytes puts between the quotes of s.
func EncodedLen(s string) int {
	if !utf8.ValidString(s) {
		return base64.StdEncoding.EncodedLen(len(s))
	}
	n := len(s)
	for i := 0; i < len(s); {
		if i+8 <= len(s) && plain(eight(s, i)) {
			i += 8
			continue
		}
		for end := min(i+8, len(s)); i < end; i++ {
			switch ch := s[i]; {
			case ch == '"', ch == '\\', ch == '\n', ch == '\r', ch == '\t':
				n++
			case ch < ' ':
				n += MaxExpansion - 1
			}
		}
	}
	return n
}

// AppendEscaped appends s as part of a JSON string, escaped but without quotes. s may begin or end in the
// middle of a UTF-8 sequence.
func AppendEscaped(b []byte, s string) []byte {
	from := 0
	for i := 0; i < len(s); {
		if i+8 <= len(s) && plain(eight(s, i)) {
			i += 8
			continue
		}
		// Slow path: up to eight bytes, one at a time.
		for end := min(i+8, len(s)); i < end; i++ {
			ch := s[i]
			if ch >= ' ' && ch != '"' && ch != '\\' {
				continue
			}
			b = append(b, s[from:i]...)
			from = i + 1
			switch ch {
			case '"', '\\':
				b = append(b, '\\', ch)
			case '\n':
				b = append(b, '\\', 'n')
			case '\r':
				b = append(b, '\\', 'r')
			case '\t':
				b = append(b, '\\', 't')
			default:
				b = append(b, '\\', 'u', '0', '0', hexDigits[ch>>4], hexDigits[ch&0xf])
			}
		}
	}
	return append(b, s[from:]...)
}

// AppendBytes appends `"name":"text"` if s is UTF-8, `"name64":"base64"`
// if it is not.
func AppendBytes[T ~string | ~[]byte](b []byte, name string, s T) []byte {
	b = append(b, '"')
	b = append(b, name...)
	text := TextOf(s)
	if utf8.ValidString(text) {
		b = append(b, `":`...)
		return appendQuoted(b, text)
	}
	b = append(b, `64":"`...)
	b = base64.StdEncoding.AppendEncode(b, []byte(s))
	return append(b, '"')
}
