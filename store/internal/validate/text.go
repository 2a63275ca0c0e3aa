package validate

import "unicode/utf8"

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
