package strictjson

import "bytes"

// lineBreaks has the characters that JSON allows in a string, but at which some line readers
// split, such as Python's str.splitlines.
var lineBreaks = [...]struct{ raw, escaped []byte }{
	{[]byte("\u0085"), []byte(`\u0085`)},
	{[]byte("\u2028"), []byte(`\u2028`)},
	{[]byte("\u2029"), []byte(`\u2029`)},
}

// EscapeLineBreaks escapes U+0085, U+2028 and U+2029 in b[from:], which is a part of valid JSON that
// begins and ends between characters. It at most triples that part.
func EscapeLineBreaks(b []byte, from int) []byte {
	for _, c := range lineBreaks {
		if bytes.Contains(b[from:], c.raw) {
			b = append(b[:from], bytes.ReplaceAll(b[from:], c.raw, c.escaped)...)
		}
	}
	return b
}

// LineBreakGrowth returns how many bytes EscapeLineBreaks adds to text.
func LineBreakGrowth(text []byte) (n int) {
	for _, c := range lineBreaks {
		n += bytes.Count(text, c.raw) * (len(c.escaped) - len(c.raw))
	}
	return n
}
