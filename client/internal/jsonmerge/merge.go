package jsonmerge

import (
	"bytes"
	"encoding/json"
	"strings"
)

// Mode determines what happens to unchanged members that the stored document lacks.
type Mode int

const (
	// Sparse does not add such members to the document.
	Sparse Mode = iota
	// Complete adds such members to every object that changed.
	Complete
)

// Merge applies the changes from before to after to the stored document, and returns the result. before is the
// stored document as the Go type re-encodes it, and after is the encoding of the modified value. All three must
// be valid JSON. Values that did not change keep their stored bytes.
//
// Merge fails if it cannot tell which array element the data that the type lacks belongs to. declaresAll reports
// whether the type declares every member of a document.
func (m Mode) Merge(stored, before, after []byte, declaresAll func(document []byte) bool) ([]byte, error) {
	merge := merger{mode: m, declaresAll: declaresAll}
	merged := merge.values(stored, before, after)
	return merged, merge.err
}

// merger is the state of one Merge.
type merger struct {
	mode        Mode
	declaresAll func([]byte) bool
	// path holds the members and elements that enclose the value being merged, outermost first.
	path []child
	err  error
}

// within returns the result of merge, which merges the value of c.
func (m *merger) within(c child, merge func() []byte) []byte {
	m.path = append(m.path, c)
	merged := merge()
	m.path = m.path[:len(m.path)-1]
	return merged
}

// child merges the changes from before to after into the value of c.
func (m *merger) child(c child, before, after []byte) []byte {
	return m.within(c, func() []byte { return m.values(c.value, before, after) })
}

func (m *merger) values(stored, before, after []byte) []byte {
	stored = bytes.TrimSpace(stored)
	switch {
	case bytes.Equal(before, after):
		return stored
	case stored[0] == 'n' && before[0] == '{' && after[0] == '{': // null decodes as a zero struct
		return m.objects(nil, children(before), children(after))
	case stored[0] != before[0] || stored[0] != after[0]:
		return after
	case stored[0] == '{':
		return m.objects(children(stored), children(before), children(after))
	case stored[0] == '[':
		return m.arrays(children(stored), children(before), children(after))
	}
	return after
}

// child is a member of an object or an element of an array.
type child struct {
	name    string
	rawName []byte // the quoted name; nil for an array element
	value   json.RawMessage
}

// children splits a valid object or array.
func children(text []byte) (list []child) {
	d := json.NewDecoder(bytes.NewReader(text))
	_, _ = d.Token()
	for d.More() {
		var c child
		if text[0] == '{' {
			start := d.InputOffset()
			name, _ := d.Token()
			c.name, _ = name.(string)
			c.rawName = bytes.TrimLeft(text[start:d.InputOffset()], ", \t\r\n")
		}
		if d.Decode(&c.value) != nil {
			break
		}
		list = append(list, c)
	}
	return list
}

func join(open, end byte, list []child) []byte {
	out := []byte{open}
	for i, c := range list {
		if i > 0 {
			out = append(out, ',')
		}
		if c.rawName != nil {
			out = append(append(out, c.rawName...), ':')
		}
		out = append(out, c.value...)
	}
	return append(out, end)
}

func byName(list []child) map[string][]byte {
	values := make(map[string][]byte, len(list))
	for _, c := range list {
		values[c.name] = c.value
	}
	return values
}

func (m *merger) objects(stored, before, after []child) []byte {
	has, was, is := byName(stored), byName(before), byName(after)
	// encoding/json matches struct fields case-insensitively, so "Name" may stand for "name".
	aliases := map[string]string{}
	for _, known := range [][]child{before, after} {
		for _, c := range known {
			if has[c.name] == nil {
				aliases[strings.ToLower(c.name)] = c.name
			}
		}
	}
	var merged []child
	for _, c := range stored {
		name := c.name
		if alias, ok := aliases[strings.ToLower(name)]; ok && was[name] == nil && is[name] == nil {
			name = alias
			has[name] = c.value
		}
		switch {
		case was[name] != nil && is[name] == nil:
			continue
		case was[name] != nil:
			c.value = m.child(c, was[name], is[name])
		case is[name] != nil && is[name][0] == '{' && c.value[0] == '{': // before omits the struct, but the stored one may have unknown members
			c.value = m.within(c, func() []byte { return m.objects(children(c.value), nil, children(is[name])) })
		case is[name] != nil:
			c.value = is[name]
		}
		merged = append(merged, c)
	}
	for _, c := range after {
		if has[c.name] != nil {
			continue
		}
		if old := was[c.name]; old != nil && m.mode == Sparse {
			if bytes.Equal(old, c.value) {
				continue
			}
			c.value = m.values([]byte("null"), old, c.value)
		}
		merged = append(merged, c)
	}
	return join('{', '}', merged)
}
