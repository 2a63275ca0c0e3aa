package conditions

import (
	"bytes"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// Type says how a condition compares the values of a field.
type Type struct {
	// Encode is one of jsondoc's Append functions. A value that it rejects meets no condition other than IS_NOT_NULL.
	Encode func(out, value []byte) ([]byte, bool)
	// Default is the encoded value of a field that is missing or null, or "" if there is none. It does not affect
	// IS_NULL and IS_NOT_NULL.
	Default string
	// tagged is set if an encoding starts with its JSON type, so that only values of the same type can be compared.
	tagged bool
}

// TypeOf returns the type of a field that no index defines: an instant if time is set, and otherwise any JSON scalar.
func TypeOf(time bool) Type {
	if time {
		return Type{Encode: jsondoc.AppendTime}
	}
	return Type{Encode: jsondoc.AppendScalar, tagged: true}
}

// Matcher tests documents against conditions, which must all hold. The zero value has no conditions. A Matcher reuses
// its memory for each document, and is not safe for concurrent use.
type Matcher struct {
	// OnlyObjects makes a document match only if it is an object.
	OnlyObjects bool

	tests []test
	// prepared counts the tests whose field is parsed. A Matcher that only validates its conditions parses none.
	prepared int
	document jsondoc.Document
	encoded  []byte
}

// test is a condition whose operands are encoded.
type test struct {
	Type
	name     string
	field    jsondoc.Pointer
	path     jsondoc.Path
	relation trivetpb.Compare_Relation
	// operands is sorted. It has one element unless the relation is IN or a test for null.
	operands [][]byte
}

// Add adds a condition on a valid JSON Pointer. The operands are a result of [Operands]. If the type rejects one of
// them, Add returns that operand and false.
func (m *Matcher) Add(field string, t Type, relation trivetpb.Compare_Relation, operands [][]byte) (rejected []byte, ok bool) {
	added := test{Type: t, name: field, relation: relation, operands: make([][]byte, len(operands))}
	var encoded []byte // all operands, so that few allocations hold them
	for i, operand := range operands {
		if !m.document.Parse(operand) {
			return operand, false
		}
		start := len(encoded)
		if encoded, ok = t.Encode(encoded, m.document.Get(nil)); !ok {
			return operand, false
		}
		added.operands[i] = encoded[start:]
	}
	if relation == trivetpb.Compare_PREFIX {
		added.operands[0] = bytes.TrimSuffix(added.operands[0], []byte(jsondoc.TextEnd))
	}
	slices.SortFunc(added.operands, bytes.Compare)
	m.tests = append(m.tests, added)
	return nil, true
}

// Matches reports whether text is a valid document that meets all conditions.
func (m *Matcher) Matches(text []byte) bool {
	m.prepare()
	if m.excludes(text) || !m.document.Parse(text) {
		return false
	}
	for i := range m.tests {
		if t := &m.tests[i]; !m.holds(t, m.document.Get(t.field)) {
			return false
		}
	}
	return true
}

// MatchesQuickly has the result of Matches, and is faster for a scan of many documents: it parses a document only if its
// fields meet the conditions, and not even then if the caller knows that it is valid.
func (m *Matcher) MatchesQuickly(text []byte, valid bool) bool {
	m.prepare()
	for i := range m.tests {
		t := &m.tests[i]
		value, ok := m.document.Peek(text, t.path)
		if !ok {
			return m.Matches(text)
		}
		if !m.holds(t, value) {
			return false // which is also the result for an invalid document, whose value may be wrong
		}
	}
	return !m.excludes(text) && (valid || m.document.Parse(text))
}

func (m *Matcher) excludes(text []byte) bool { return m.OnlyObjects && !jsondoc.IsObject(text) }

func (m *Matcher) prepare() {
	for ; m.prepared < len(m.tests); m.prepared++ {
		t := &m.tests[m.prepared]
		t.field, _ = jsondoc.ParsePointer(t.name)
		t.path = jsondoc.NewPath(t.field)
	}
}

// Shrink releases the memory that a large document has needed.
func (m *Matcher) Shrink() { m.document, m.encoded = jsondoc.Document{}, nil }

// holds evaluates a test on the text of its field, which is nil if the field is missing.
func (m *Matcher) holds(t *test, value []byte) bool {
	null := value == nil || jsondoc.IsNull(value)
	switch {
	case TestsNull(t.relation):
		return null == (t.relation == trivetpb.Compare_IS_NULL)
	case null && t.Default != "":
		m.encoded = append(m.encoded[:0], t.Default...)
		return t.accepts(m.encoded)
	case value == nil:
		return false
	case t.relation != trivetpb.Compare_CONTAINS:
		return m.acceptsValue(t, value)
	case value[0] != '[':
		return false
	}
	for element := range jsondoc.Elements(value) {
		if m.acceptsValue(t, element) {
			return true
		}
	}
	return false
}

func (m *Matcher) acceptsValue(t *test, value []byte) (ok bool) {
	m.encoded, ok = t.Encode(m.encoded[:0], value)
	return ok && t.accepts(m.encoded)
}

// accepts compares an encoded value, or an element for CONTAINS, with the operands.
func (t *test) accepts(encoded []byte) bool {
	switch t.relation {
	case trivetpb.Compare_EQUAL, trivetpb.Compare_CONTAINS:
		return bytes.Equal(encoded, t.operands[0])
	case trivetpb.Compare_PREFIX:
		return bytes.HasPrefix(encoded, t.operands[0])
	case trivetpb.Compare_IN:
		_, found := slices.BinarySearchFunc(t.operands, encoded, bytes.Compare)
		return found
	}
	return (!t.tagged || encoded[0] == t.operands[0][0]) && Satisfies(t.relation, bytes.Compare(encoded, t.operands[0]))
}
