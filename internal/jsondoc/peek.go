package jsondoc

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"strings"
)

// Peeking finds a field several times faster than Parse. It searches for the field's quoted name, and looks at the
// structure of the document only as far as it must to know that the name belongs to the right object.

// Path is a Pointer that is prepared for Peek. It is not safe for concurrent use.
type Path struct {
	// names is nil if the pointer is empty, or has a name that must be escaped, which leaves no one spelling to search for.
	names []pathName
}

type pathName struct {
	quoted string
	// hint is where the previous document had the name, from the start of its object. It affects only the speed.
	hint int
}

// hintSlack is how many bytes before its hint the search for a name starts.
const hintSlack = 12

// NewPath prepares a pointer for Peek.
func NewPath(p Pointer) (path Path) {
	for _, name := range p {
		if strings.ContainsFunc(name, needsEscape) {
			return Path{}
		}
		path.names = append(path.names, pathName{quoted: `"` + name + `"`})
	}
	return path
}

func needsEscape(r rune) bool { return r < ' ' || r == '"' || r == '\\' }

// Peek returns what Get would return after Parse, provided that text is a valid document. Otherwise it returns nil or
// some valid JSON value. ok is false if only Parse can tell. Peek overwrites d.
func (d *Document) Peek(text []byte, p Path) (value []byte, ok bool) {
	if p.names == nil {
		return nil, false
	}
	d.text, d.nodes, d.unescaped = text, d.nodes[:0], d.unescaped[:0]
	start := d.skipSpace(0)
	for i := range p.names {
		if at(text, start) != '{' {
			return nil, true
		}
		name, content := &p.names[i], start+1
		if start = d.seekMember(name, content, content+max(name.hint-hintSlack, 0)); start == invalid && name.hint > hintSlack {
			name.hint = 0
			start = d.seekMember(name, content, content)
		}
		if start == invalid {
			return nil, !mayHideName(text)
		}
	}
	end := d.value(start, 0)
	if end == invalid {
		return nil, false
	}
	return text[start:end], true
}

// mayHideName reports whether text may have an escape that spells a character of a Path's name.
func mayHideName(text []byte) bool {
	for i := bytes.IndexByte(text, '\\'); i >= 0 && i+1 < len(text); i = bytes.IndexByte(text, '\\') {
		if text[i+1] == 'u' || text[i+1] == '/' {
			return true
		}
		text = text[i+2:]
	}
	return false
}

// seekMember returns the offset of a member's value, in the object whose content starts at an offset. It returns invalid
// if no member that starts at from or later has a name that is spelled exactly so.
func (d *Document) seekMember(name *pathName, content, from int) int {
	for where := (nesting{at: content}); ; from++ {
		if from = indexQuoted(d.text, from, name.quoted); from == invalid {
			return invalid
		}
		colon := d.skipSpace(from + len(name.quoted))
		if at(d.text, colon) != ':' {
			continue
		}
		if where.advance(d.text[:from]); where.depth < 0 {
			return invalid
		}
		if where.depth == 0 && where.quotes%2 == 0 {
			name.hint = from - content
			return d.skipSpace(colon + 1)
		}
	}
}

// nesting is the state of a scan through an object's content, at an offset of the document.
type nesting struct {
	at int
	// depth counts the enclosing objects within that object, and is negative once it has ended.
	depth int
	// quotes is odd within a string.
	quotes int
}

// advance scans to the end of text, or of the object. It visits only braces and escapes, and counts the quotes between
// them, because package bytes does both with vector instructions.
func (n *nesting) advance(text []byte) {
	if n.at >= len(text) {
		return
	}
	opening, closing, escape := indexFrom(text, n.at, '{'), indexFrom(text, n.at, '}'), indexFrom(text, n.at, '\\')
	for n.at < len(text) && n.depth >= 0 {
		stop := min(opening, closing, escape)
		n.quotes += bytes.Count(text[n.at:stop], []byte{'"'})
		outside := 1 - n.quotes%2
		switch n.at = stop + 1; stop {
		case len(text):
			n.at = stop
		case opening:
			n.depth, opening = n.depth+outside, indexFrom(text, n.at, '{')
		case closing:
			n.depth, closing = n.depth-outside, indexFrom(text, n.at, '}')
		default:
			if c := at(text, n.at); c != '{' && c != '}' { // an invalid escape must not pass the next stop
				n.at++
			}
			escape = indexFrom(text, n.at, '\\')
		}
	}
}

// indexFrom returns the first offset from i on at which text has c, or len(text).
func indexFrom(text []byte, i int, c byte) int {
	if i < len(text) {
		if n := bytes.IndexByte(text[i:], c); n >= 0 {
			return i + n
		}
	}
	return len(text)
}

// indexQuoted returns the first offset from i on at which text has the quoted name, or invalid. It tests eight offsets
// at a time for the name's first byte and its closing quote. bytes.Index is slower, because it stops at every quote.
func indexQuoted(text []byte, i int, quoted string) int {
	const each = 0x0101010101010101
	if i+len(quoted) > len(text) {
		return invalid
	}
	first, firsts, closings := uint64(quoted[1])*each, text[i+1:], text[i+len(quoted)-1:]
	for ; len(closings) >= 8 && len(firsts) >= 8; firsts, closings = firsts[8:], closings[8:] {
		differs := (binary.LittleEndian.Uint64(firsts) ^ first) | (binary.LittleEndian.Uint64(closings) ^ '"'*each)
		for zeros := (differs - each) &^ differs & (0x80 * each); zeros != 0; zeros &= zeros - 1 {
			if found := len(text) - len(firsts) - 1 + bits.TrailingZeros64(zeros)/8; string(text[found:found+len(quoted)]) == quoted {
				return found
			}
		}
	}
	for i = len(text) - len(firsts) - 1; i+len(quoted) <= len(text); i++ {
		if text[i] == '"' && string(text[i:i+len(quoted)]) == quoted {
			return i
		}
	}
	return invalid
}
