package store

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/statehash"
)

// indexDefinition maps documents to the values of their entries. It is immutable.
type indexDefinition struct {
	spec   *trivetpb.IndexSpec
	prefix string
	fields []jsondoc.Pointer
	// defaults has the encoded default of each field, or "".
	defaults []string
	// each is the position of the field that has the Each option, which gives every array element its own
	// entry, or -1 if there is no such field.
	each   int
	digest uint64
}

// newDefinition retains the spec, which must be valid.
func newDefinition(spec *trivetpb.IndexSpec) *indexDefinition {
	def := &indexDefinition{spec: spec, prefix: string(spec.Prefix), each: slices.IndexFunc(spec.Fields, (*trivetpb.IndexField).GetEach)}
	def.digest = statehash.Mix(statehash.Index, statehash.OfText(spec.Name), statehash.OfText(def.prefix), cast.Bit(spec.Unique))
	if spec.Strict {
		def.digest = statehash.Mix(statehash.Index, def.digest, 1)
	}
	for _, f := range spec.Fields {
		field, _ := jsondoc.ParsePointer(f.Field)
		fallback, _ := encodeValue(f, cast.Bytes(f.Default))
		def.fields, def.defaults = append(def.fields, field), append(def.defaults, fallback)
		def.digest = statehash.Mix(statehash.Index, def.digest, statehash.OfText(f.Field), uint64(f.Type), cast.Bit(f.FoldAscii))
		if hasOptions(f) {
			def.digest = statehash.Mix(statehash.Index, def.digest, statehash.OfText(fallback), cast.Bit(f.Each))
		}
	}
	return def
}

func hasOptions(f *trivetpb.IndexField) bool { return f.GetDefault() != "" || f.GetEach() }

// equal reports whether two definitions describe the same index. It compares defaults by value, because clients
// spell the same number or time differently. A unique index counts as strict even if Strict is not set.
func (def *indexDefinition) equal(other *indexDefinition) bool {
	a, b := proto.CloneOf(def.spec), proto.CloneOf(other.spec)
	for _, f := range slices.Concat(a.Fields, b.Fields) {
		f.Default = ""
	}
	a.Strict, b.Strict = a.Strict || a.Unique, b.Strict || b.Unique
	return proto.Equal(a, b) && slices.Equal(def.defaults, other.defaults)
}

// valuesOf returns one of these sentinels for a document without an entry. No encoded value starts with 0xff.
const (
	// absent means that the key is missing, that a field without a default is missing or null, or that an array
	// indexed by element is empty.
	absent = ""
	// unindexable means that the document is invalid, or a value has the wrong type or size.
	unindexable = "\xff"
)

// valuesOf returns the values of a parsed document's entries (see entriesIn), absent or unindexable.
func (def *indexDefinition) valuesOf(d *jsondoc.Document, valid bool) string {
	return def.valuesIn(nil, d, valid)
}

// valuesIn is valuesOf. If scratch is not nil, the result may use its memory, and is valid until the next call.
func (def *indexDefinition) valuesIn(scratch *[]byte, d *jsondoc.Document, valid bool) string {
	if !valid {
		return unindexable
	}
	var buffer [128]byte
	var elements []string
	encoded, complete, gap := buffer[:0], true, 0
	for i, f := range def.spec.Fields {
		switch value := d.Get(def.fields[i]); {
		case value == nil || jsondoc.IsNull(value):
			encoded, complete = append(encoded, def.defaults[i]...), complete && f.Default != ""
		case f.Each:
			elements, valid = encodeElements(f, value)
			gap, complete = len(encoded), complete && len(elements) > 0
		default:
			encoded, valid = appendValue(encoded, f, value)
		}
		if !valid {
			return unindexable
		}
	}
	limit := maxIndexedBytes + 2*len(def.fields) // the two-byte terminator of a text does not count toward the limit
	switch {
	case len(encoded) > limit:
		return unindexable
	case !complete:
		return absent
	case def.each < 0 && scratch != nil:
		*scratch = append((*scratch)[:0], encoded...)
		return cast.String(*scratch)
	case def.each < 0:
		return string(encoded)
	case elements == nil:
		elements = []string{""} // the array is missing, and encoded already contains the field's default
	}
	var list []byte
	total := 0
	for _, element := range elements {
		size := len(encoded) + len(element)
		if total += size - 2*len(def.fields); size > limit || total > maxIndexedArrayBytes {
			return unindexable
		}
		list = binary.BigEndian.AppendUint16(list, uint16(size))
		list = append(append(append(list, encoded[:gap]...), element...), encoded[gap:]...)
	}
	return string(list)
}

// hasFieldIn reports whether the document has at least one of the index's fields. It ignores the empty pointer,
// which matches every document.
func (def *indexDefinition) hasFieldIn(d *jsondoc.Document) bool {
	return slices.ContainsFunc(def.fields, func(field jsondoc.Pointer) bool { return len(field) > 0 && d.Get(field) != nil })
}

// entriesIn splits a result of valuesOf, and yields the encoded values of each entry. For an index on an array,
// that result is a list of entries, each preceded by its length in two bytes.
func (def *indexDefinition) entriesIn(values string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := values; rest != absent && rest != unindexable; {
			size := len(rest)
			if def.each >= 0 {
				size, rest = int(rest[0])<<8|int(rest[1]), rest[2:]
			}
			if !yield(rest[:size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

func (def *indexDefinition) countEntries(values string) (n uint64) {
	for range def.entriesIn(values) {
		n++
	}
	return n
}

// encodeElements returns the encoded elements of an array, sorted and without duplicates. ok is false if the
// value is not an array, has too many elements, or has one that cannot be encoded as the field's type.
func encodeElements(f *trivetpb.IndexField, array []byte) (elements []string, ok bool) {
	if array[0] != '[' {
		return nil, false
	}
	var buffer [128]byte
	for element := range jsondoc.Elements(array) {
		encoded, ok := appendValue(buffer[:0], f, element)
		if !ok || len(elements) == maxIndexedElements {
			return nil, false
		}
		elements = append(elements, string(encoded))
	}
	slices.Sort(elements)
	return slices.Compact(elements), true
}

// encodeValue encodes a JSON text that may be invalid.
func encodeValue(f *trivetpb.IndexField, text []byte) (string, bool) {
	var d jsondoc.Document
	if !d.Parse(text) {
		return "", false
	}
	var buffer [128]byte
	encoded, ok := appendValue(buffer[:0], f, d.Get(nil))
	return string(encoded), ok
}

func appendValue(encoded []byte, f *trivetpb.IndexField, value []byte) ([]byte, bool) {
	switch f.Type {
	case trivetpb.IndexField_DECIMAL:
		return jsondoc.AppendDecimal(encoded, value)
	case trivetpb.IndexField_BOOLEAN:
		return jsondoc.AppendBoolean(encoded, value)
	case trivetpb.IndexField_TIME:
		return jsondoc.AppendTime(encoded, value)
	}
	return jsondoc.AppendText(encoded, value, f.FoldAscii)
}

// whyOmitted explains why valuesOf returns absent or unindexable for a document.
func (def *indexDefinition) whyOmitted(text []byte) string {
	var d jsondoc.Document
	if !d.Parse(text) {
		return "the value is not " + jsondoc.ValidJSON
	}
	incomplete := def.valuesOf(&d, true) == absent
	for i, f := range def.spec.Fields {
		switch value := d.Get(def.fields[i]); {
		case value == nil || jsondoc.IsNull(value):
			if incomplete && f.Default == "" {
				return fmt.Sprintf("field %q is missing or null", f.Field)
			}
		case f.Each:
			if elements, ok := encodeElements(f, value); !ok {
				return fmt.Sprintf("field %q must be an array of at most %d values, each %s", f.Field, maxIndexedElements, fieldTypes[f.Type])
			} else if incomplete && len(elements) == 0 {
				return fmt.Sprintf("field %q is an empty array", f.Field)
			}
		default:
			if _, ok := appendValue(nil, f, value); !ok {
				if _, isArray := encodeElements(f, value); isArray && def.each < 0 {
					return fmt.Sprintf(`field %q must be %s (to index an array, use "each":true or --each)`, f.Field, fieldTypes[f.Type])
				}
				return fmt.Sprintf("field %q must be %s", f.Field, fieldTypes[f.Type])
			}
		}
	}
	if def.each >= 0 {
		return fmt.Sprintf("the indexed fields exceed %d bytes in one entry, or %d in all", maxIndexedBytes, maxIndexedArrayBytes)
	}
	return fmt.Sprintf("the indexed fields exceed %d bytes", maxIndexedBytes)
}

var fieldTypes = [...]string{
	trivetpb.IndexField_TEXT:    "a string",
	trivetpb.IndexField_DECIMAL: "a number or numeric string of at most 38 digits",
	trivetpb.IndexField_BOOLEAN: "true or false",
	trivetpb.IndexField_TIME:    `an RFC 3339 time such as "2026-01-02T03:04:05Z"`,
}
