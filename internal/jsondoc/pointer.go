package jsondoc

import (
	"iter"
	"strings"
	"unicode/utf8"
)

// Pointer is a JSON Pointer (RFC 6901), stored as the member names along the path. It traverses only objects,
// and never selects an array element. The empty Pointer selects the whole document.
type Pointer []string

var tildes = strings.NewReplacer("~1", "/", "~0", "~")

// ParsePointer parses a pointer such as "/address/city", and reports whether it is valid.
func ParsePointer(s string) (Pointer, bool) {
	if s == "" {
		return nil, true
	}
	escapes := strings.Count(s, "~")
	if s[0] != '/' || !utf8.ValidString(s) || escapes != strings.Count(s, "~0")+strings.Count(s, "~1") {
		return nil, false
	}
	p := strings.Split(s[1:], "/")
	if escapes > 0 {
		for i := range p {
			p[i] = tildes.Replace(p[i])
		}
	}
	return p, true
}

// Get returns the text of the value that p selects, or nil if there is none.
func (d *Document) Get(p Pointer) []byte {
	if n := d.find(0, p); n != invalid {
		return d.raw(n)
	}
	return nil
}

// find returns the node that p selects below node n.
func (d *Document) find(n int, p Pointer) int {
	for _, name := range p {
		end := int(d.nodes[n].next)
		for n++; n < end && string(d.name(n)) != name; {
			n = int(d.nodes[n].next)
		}
		if n == end {
			return invalid
		}
	}
	return n
}

// Members yields the unescaped name and the text of each top-level member. Names are valid until the next Parse.
func (d *Document) Members() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for n := 1; n < len(d.nodes) && yield(d.name(n), d.raw(n)); {
			n = int(d.nodes[n].next)
		}
	}
}

// Elements yields the text of each element of an array in a valid document.
func Elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		d := Document{text: array}
		for i := d.skipSpace(1); i < len(array)-1; {
			end := d.value(i, 0)
			if !yield(array[i:end]) {
				return
			}
			i = d.skipSpace(d.skipSpace(end) + 1)
		}
	}
}
