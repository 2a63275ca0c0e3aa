package validate

import (
	"strings"
	"unicode/utf8"
)

// IsPlainText reports whether s is UTF-8 without control characters. It avoids the Unicode tables, because they
// change between Go versions and all members must agree.
func IsPlainText(s string) bool {
	for _, r := range s {
		if r < ' ' || (r >= 0x7f && r < 0xa0) {
			return false
		}
	}
	return utf8.ValidString(s)
}

// NamePunctuation is what the names of pools and indexes may have besides letters and digits.
const NamePunctuation = "._-"

// OnlyAlnumOr reports whether b has only ASCII letters, digits and the given punctuation.
func OnlyAlnumOr(b []byte, punctuation string) bool {
	for _, c := range b {
		letter := 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9'
		if !letter && strings.IndexByte(punctuation, c) < 0 {
			return false
		}
	}
	return true
}
