package jsondoc

import (
	"bytes"
	"math"
	"slices"
	"sync"
)

// MaxDepth is the maximum nesting of objects and arrays.
const MaxDepth = 32

// Document is a parsed JSON text. The zero value is ready for use, and successive calls of Parse reuse the
// Document's memory. A Document is not safe for concurrent use.
type Document struct {
	text []byte
	// nodes holds the root, then the members that are reachable through objects, in document order.
	nodes []node
	// names is scratch space for finding duplicates.
	names [][]byte
	// unescaped holds the names that contain escapes, so that a lookup does not decode them again.
	unescaped []byte
	// spaced is set if the text has whitespace outside strings.
	spaced bool
}

// node is the root or an object's member. Its fields are offsets into the text, except for next, plain and
// plainEnd.
type node struct {
	// lead is where the whitespace before the name starts. name and nameEnd include the quotes.
	lead, name, nameEnd int32
	start, end          int32
	// next is the index of the first node after this one's descendants.
	next int32
	// plain and plainEnd locate the name in Document.unescaped. plainEnd is 0 if it has no escapes.
	plain, plainEnd int32
}

// Valid reports whether text is a valid document.
func Valid(text []byte) bool {
	d := documents.Get().(*Document)
	valid := d.Parse(text)
	if d.text = nil; cap(d.nodes) <= 1024 {
		documents.Put(d)
	}
	return valid
}

var documents = sync.Pool{New: func() any { return new(Document) }}

// Parse reports whether text is a valid document. If so, d refers to text until the next call.
func (d *Document) Parse(text []byte) bool {
	if len(text) > math.MaxInt32 {
		return false
	}
	d.text, d.nodes, d.unescaped = text, append(d.nodes[:0], node{}), d.unescaped[:0]
	d.spaced = false
	start := d.skipSpace(0)
	end := d.value(start, 0)
	d.nodes[0] = node{start: int32(start), end: int32(end), next: int32(len(d.nodes))}
	return end != invalid && d.skipSpace(end) == len(text)
}

// IsCompact reports whether the document has no whitespace outside strings.
func (d *Document) IsCompact() bool { return !d.spaced }

// invalid is returned instead of an offset after a syntax error, and instead of a node's index if there is no
// such node.
const invalid = -1

// at returns text[i], or 0 if i is past the end. No JSON token starts with a zero byte.
func at(text []byte, i int) byte {
	if i < len(text) {
		return text[i]
	}
	return 0
}

func (d *Document) skipSpace(i int) int {
	const spaces uint64 = 1<<' ' | 1<<'\t' | 1<<'\n' | 1<<'\r'
	for uint(i) < uint(len(d.text)) && d.text[i] <= ' ' && spaces>>d.text[i]&1 != 0 {
		d.spaced = true
		i++
	}
	return i
}

// value scans the value at offset i, which is nested in depth containers. It returns the offset after the
// value, or invalid.
func (d *Document) value(i, depth int) int {
	switch c := at(d.text, i); {
	case c == '"':
		end, _ := scanString(d.text, i)
		return end
	case c == '{' && depth < MaxDepth:
		return d.object(i+1, depth+1)
	case c == '[' && depth < MaxDepth:
		return d.array(i+1, depth+1)
	case c == '-' || isDigit(c):
		return scanNumber(d.text, i)
	}
	for _, word := range [...]string{"true", "false", "null"} {
		if bytes.HasPrefix(d.text[i:], []byte(word)) {
			return i + len(word)
		}
	}
	return invalid
}

func (d *Document) array(i, depth int) int {
	if i = d.skipSpace(i); at(d.text, i) == ']' {
		return i + 1
	}
	for outside := len(d.nodes); ; i = d.skipSpace(i + 1) {
		if i = d.value(i, depth); i == invalid {
			return invalid
		}
		d.nodes = d.nodes[:outside]
		if i = d.skipSpace(i); at(d.text, i) == ']' {
			return i + 1
		}
		if at(d.text, i) != ',' {
			return invalid
		}
	}
}

func (d *Document) object(i, depth int) int {
	text := d.text
	if end := d.skipSpace(i); at(text, end) == '}' {
		return end + 1
	}
	var names nameFilter
	for first := len(d.nodes); ; i++ {
		name := d.skipSpace(i)
		nameEnd, escaped := scanString(text, name)
		if nameEnd == invalid {
			return invalid
		}
		colon := d.skipSpace(nameEnd)
		if at(text, colon) != ':' {
			return invalid
		}
		n, start := len(d.nodes), d.skipSpace(colon+1)
		d.nodes = append(d.nodes, node{})
		var end int
		if at(text, start) == '"' { // fast path for strings, the usual case
			end, _ = scanString(text, start)
		} else {
			end = d.value(start, depth)
		}
		if end == invalid {
			return invalid
		}
		m := &d.nodes[n]
		m.lead, m.name, m.nameEnd, m.start, m.end, m.next = int32(i), int32(name), int32(nameEnd), int32(start), int32(end), int32(len(d.nodes))
		content := text[name+1 : nameEnd-1]
		if escaped {
			m.plain = int32(len(d.unescaped))
			d.unescaped = appendUnescaped(d.unescaped, content)
			m.plainEnd, content = int32(len(d.unescaped)), d.unescaped[m.plain:]
		}
		names.add(content)
		if i = d.skipSpace(end); at(text, i) == '}' && !(names.collided && d.duplicates(first)) {
			return i + 1
		}
		if at(text, i) != ',' {
			return invalid
		}
	}
}

// nameFilter is a small Bloom filter. It proves that the member names of most small objects are distinct,
// without comparing them.
type nameFilter struct {
	seen     [16]uint64
	collided bool
}

func (f *nameFilter) add(name []byte) {
	hash := uint32(len(name))
	if n := len(name); n > 0 {
		hash ^= uint32(name[0])<<8 | uint32(name[n/2])<<16 | uint32(name[n-1])<<24
	}
	hash = hash * 0x9e3779b1 >> 22
	word, bit := &f.seen[hash/64], uint64(1)<<(hash%64)
	f.collided = f.collided || *word&bit != 0
	*word |= bit
}

// duplicates reports whether an object has two members with the same name. first is the node index of its first
// member.
func (d *Document) duplicates(first int) bool {
	names := d.names[:0]
	for n := first; n < len(d.nodes); n = int(d.nodes[n].next) {
		names = append(names, d.name(n))
	}
	d.names = names
	defer clear(names)
	if len(names) <= 16 { // most names differ in length, so this is cheaper than sorting
		for i, name := range names {
			for _, earlier := range names[:i] {
				if bytes.Equal(earlier, name) {
					return true
				}
			}
		}
		return false
	}
	slices.SortFunc(names, bytes.Compare)
	for i := 1; i < len(names); i++ {
		if bytes.Equal(names[i-1], names[i]) {
			return true
		}
	}
	return false
}

// name returns the unescaped name of a member.
func (d *Document) name(n int) []byte {
	m := &d.nodes[n]
	if m.plainEnd != 0 {
		return d.unescaped[m.plain:m.plainEnd]
	}
	return d.text[m.name+1 : m.nameEnd-1]
}

func (d *Document) raw(n int) []byte { return d.text[d.nodes[n].start:d.nodes[n].end] }

func (d *Document) isObject(n int) bool { return d.text[d.nodes[n].start] == '{' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// scanDigits scans one or more digits.
func scanDigits(text []byte, i int) int {
	if !isDigit(at(text, i)) {
		return invalid
	}
	for isDigit(at(text, i)) {
		i++
	}
	return i
}

func scanNumber(text []byte, i int) int {
	if at(text, i) == '-' {
		i++
	}
	if at(text, i) == '0' {
		i++
	} else if i = scanDigits(text, i); i == invalid {
		return invalid
	}
	if at(text, i) == '.' {
		if i = scanDigits(text, i+1); i == invalid {
			return invalid
		}
	}
	if at(text, i)|0x20 != 'e' {
		return i
	}
	if i++; at(text, i) == '+' || at(text, i) == '-' {
		i++
	}
	return scanDigits(text, i)
}
