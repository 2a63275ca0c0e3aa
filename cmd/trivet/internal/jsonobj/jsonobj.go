// Package jsonobj validates and splits JSON without converting it, so numbers keep every digit and members keep their order.
package jsonobj

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"trivet/internal/jsondoc"
	"trivet/internal/textfile"
)

// MaxDepth is the deepest nesting of objects and arrays that a cluster accepts in a document.
const MaxDepth = 32

// Member is a member of an object.
type Member struct {
	Name string
	// Value is compact JSON.
	Value []byte
}

// Compact returns a copy of text without insignificant whitespace. It rejects invalid JSON, and also invalid UTF-8 and
// unpaired surrogates, which encoding/json would replace with U+FFFD.
func Compact(text []byte) ([]byte, error) {
	if document := Document(text); document != nil {
		return document, nil
	}
	if !utf8.Valid(text) {
		return nil, textfile.ErrNotUTF8
	}
	var out bytes.Buffer
	if err := json.Compact(&out, text); err != nil {
		return nil, err
	}
	if hasUnpairedSurrogate(text) {
		return nil, ErrSurrogate
	}
	return out.Bytes(), nil
}

// Document combines Compact and CheckDocument, and is faster. It returns nil if text is not a valid document;
// call those two functions for the reason.
func Document(text []byte) []byte {
	if !jsondoc.Valid(text) {
		return nil
	}
	return withoutSpace(text)
}

// withoutSpace returns a copy of valid JSON without its whitespace.
func withoutSpace(text []byte) []byte {
	out, from := make([]byte, 0, len(text)), 0
	for at := 0; at < len(text); at++ {
		if c := text[at]; c == '"' {
			at = stringEnd(text, at) - 1
		} else if c <= ' ' {
			out, from = append(out, text[from:at]...), at+1
		}
	}
	return append(out, text[from:]...)
}

// ErrSurrogate reports an escape that does not encode a character.
var ErrSurrogate = errors.New(`unpaired surrogate (\ud800 to \udfff)`)

func hasUnpairedSurrogate(text []byte) bool {
	unit := func(at int) rune { // the UTF-16 code unit of the \u escape at that offset, or 0
		if at+6 > len(text) || text[at] != '\\' || text[at+1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(text[at+2:at+6]), 16, 16)
		return rune(n)
	}
	for at := 0; at < len(text); at++ {
		if text[at] != '\\' {
			continue
		}
		if first := unit(at); !utf16.IsSurrogate(first) {
			at++ // skip the escaped byte, which may be a backslash
		} else if utf16.DecodeRune(first, unit(at+6)) == utf8.RuneError {
			return true
		} else {
			at += 11
		}
	}
	return false
}

// Members returns the members of an object, which must be a result of Compact. The values share its memory.
func Members(object []byte) []Member { return AppendMembers(nil, object) }

// AppendMembers appends the Members of an object. It reuses the name strings left in the spare capacity of
// members, because consecutive rows tend to have the same names.
func AppendMembers(members []Member, object []byte) []Member {
	for at := 1; at < len(object)-1; {
		colon := stringEnd(object, at)
		end := valueEnd(object, colon+1)
		members = slices.Grow(members, 1)[:len(members)+1]
		m := &members[len(members)-1]
		if name := object[at+1 : colon-1]; m.Name != string(name) || bytes.IndexByte(name, '\\') >= 0 {
			m.Name = Unquote(object[at:colon])
		}
		m.Value, at = object[colon+1:end], end+1
	}
	return members
}

// Splitter combines Document and Members, and reads a compact object only once. The zero value is ready to use.
type Splitter struct {
	parsed  jsondoc.Document
	members []Member
}

// Split returns a compact copy of text and its members, or nil if text is not a valid document or not an object.
// The next call reuses the list of members.
func (s *Splitter) Split(text []byte) (document []byte, members []Member) {
	return s.SplitShared(bytes.Clone(bytes.TrimSuffix(text, []byte("\r"))))
}

// SplitShared is like Split, but its results share the memory of text if that is compact.
func (s *Splitter) SplitShared(text []byte) (document []byte, members []Member) {
	document, members = text, s.members[:0]
	switch {
	case !s.parsed.Parse(document) || s.parsed.Get(nil)[0] != '{':
		return nil, nil
	case s.parsed.IsCompact():
		for name, value := range s.parsed.Members() {
			members = slices.Grow(members, 1)[:len(members)+1]
			m := &members[len(members)-1]
			if m.Value = value; m.Name != string(name) {
				m.Name = string(name)
			}
		}
	default:
		document = withoutSpace(text)
		members = AppendMembers(members, document)
	}
	s.members = members
	return document, members
}

// CheckDocument returns an error if a result of Compact has duplicate names or exceeds MaxDepth. A cluster can
// neither index nor patch such a value.
func CheckDocument(text []byte) error {
	if jsondoc.Valid(text) {
		return nil
	}
	var open []map[string]bool // the names in each enclosing object; empty for an array
	for at := 0; at < len(text); at++ {
		switch text[at] {
		case '{', '[':
			if open = append(open, map[string]bool{}); len(open) > MaxDepth {
				return fmt.Errorf("the document is nested more than %d levels deep", MaxDepth)
			}
		case '}', ']':
			open = open[:len(open)-1]
		case '"':
			end := stringEnd(text, at)
			if end < len(text) && text[end] == ':' {
				name, names := Unquote(text[at:end]), open[len(open)-1]
				if names[name] {
					return fmt.Errorf("field %.60q appears twice in an object", name)
				}
				names[name] = true
			}
			at = end - 1
		}
	}
	return nil
}

// stringEnd returns the offset after the string that starts at start.
func stringEnd(text []byte, start int) int {
	at := start + 1
	for ; text[at] != '"'; at++ {
		if text[at] == '\\' {
			at++
		}
	}
	return at + 1
}

// valueEnd returns the offset after the member value that starts at start.
func valueEnd(text []byte, start int) int {
	for at, depth := start, 0; ; at++ {
		switch c := text[at]; {
		case c == '"':
			at = stringEnd(text, at) - 1
		case depth == 0 && (c == ',' || c == '}'):
			return at
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
}

// Unquote returns the text of a valid JSON string, or the literal of any other value.
func Unquote(value []byte) string {
	if value[0] != '"' {
		return string(value)
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return string(value[1 : len(value)-1])
	}
	return string(jsondoc.AppendUnquoted(make([]byte, 0, 256), value))
}

// AppendString appends valid UTF-8 text as a JSON string. Unlike encoding/json, it escapes only what JSON requires.
func AppendString(dst []byte, text string) []byte {
	dst = append(dst, '"')
	from := 0
	for i := range len(text) {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		switch dst, from = append(dst, text[from:i]...), i+1; {
		case c == '\n':
			dst = append(dst, `\n`...)
		case c < ' ':
			dst = fmt.Appendf(dst, `\u%04x`, c)
		default:
			dst = append(dst, '\\', c)
		}
	}
	return append(append(dst, text[from:]...), '"')
}
