package jsondoc

import (
	"cmp"
	"slices"
)

// Merge returns the result of a JSON merge patch (RFC 7396). Untouched members keep their bytes and
// their order, and new members follow in the order of the patch.
func (d *Document) Merge(patch *Document) []byte {
	out := make([]byte, 0, len(d.text)+len(patch.text))
	out = d.merge(append(out, d.text[:d.nodes[0].start]...), 0, patch, 0)
	return append(out, d.text[d.nodes[0].end:]...)
}

// merge appends to out the result of patching node n with node p of patch. n is the constant invalid if there
// is no old value.
func (d *Document) merge(out []byte, n int, patch *Document, p int) []byte {
	if !patch.isObject(p) {
		return append(out, patch.raw(p)...)
	}
	pending := make(map[string]int)
	for m := p + 1; m < int(patch.nodes[p].next); m = int(patch.nodes[m].next) {
		pending[string(patch.name(m))] = m
	}
	out = append(out, '{')
	empty := len(out)
	member := func(text []byte) {
		if len(out) > empty {
			out = append(out, ',')
		}
		out = append(out, text...)
	}
	closing := []byte("}")
	if n != invalid && d.isObject(n) {
		for m := n + 1; m < int(d.nodes[n].next); m = int(d.nodes[m].next) {
			old, name := d.nodes[m], d.name(m)
			closing = d.text[old.end:d.nodes[n].end] // ends up as the text after the last member
			change, patched := pending[string(name)]
			if !patched {
				member(d.text[old.lead:old.end])
				continue
			}
			delete(pending, string(name))
			if !IsNull(patch.raw(change)) {
				member(d.text[old.lead:old.start])
				out = d.merge(out, m, patch, change)
			}
		}
	}
	for m := p + 1; m < int(patch.nodes[p].next); m = int(patch.nodes[m].next) {
		if _, added := pending[string(patch.name(m))]; added && !IsNull(patch.raw(m)) {
			member(patch.text[patch.nodes[m].name:patch.nodes[m].nameEnd])
			out = d.merge(append(out, ':'), invalid, patch, m)
		}
	}
	return append(out, closing...)
}

// IsNull reports whether a value is null.
func IsNull(value []byte) bool { return string(value) == "null" }

// Assignment gives an object's member a new value.
type Assignment struct {
	Field Pointer
	Value []byte
}

// CanSet reports whether p names a member, present or not, of an existing object.
func (d *Document) CanSet(p Pointer) bool {
	if len(p) == 0 {
		return false
	}
	parent := d.find(0, p[:len(p)-1])
	return parent != invalid && d.isObject(parent)
}

// Set returns the document with the assignments made, and all other bytes unchanged. Missing members
// are appended in order. Each field must satisfy CanSet, and none may equal or contain another.
func (d *Document) Set(assignments []Assignment) []byte {
	type splice struct {
		start, end int32
		text       []byte
	}
	splices := make([]splice, len(assignments))
	size := len(d.text)
	for i, a := range assignments {
		last := len(a.Field) - 1
		parent := d.find(0, a.Field[:last])
		if n := d.find(parent, a.Field[last:]); n != invalid {
			splices[i] = splice{d.nodes[n].start, d.nodes[n].end, a.Value}
		} else {
			brace := d.nodes[parent].end - 1
			var text []byte
			if int(d.nodes[parent].next) > parent+1 || slices.ContainsFunc(splices[:i], func(s splice) bool { return s.start == brace }) {
				text = append(text, ',')
			}
			splices[i] = splice{brace, brace, append(append(appendQuoted(text, a.Field[last]), ':'), a.Value...)}
		}
		size += len(splices[i].text)
	}
	slices.SortStableFunc(splices, func(a, b splice) int { return cmp.Compare(a.start, b.start) })
	out, copied := make([]byte, 0, size), int32(0)
	for _, s := range splices {
		out, copied = append(append(out, d.text[copied:s.start]...), s.text...), s.end
	}
	return append(out, d.text[copied:]...)
}
