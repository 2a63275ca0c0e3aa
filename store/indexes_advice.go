package store

import (
	"fmt"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// This file explains to readers that an index was declared with the wrong type. Apply uses none of these texts,
// so they are not replicated state.

// Limits of the documents that a failed query examines for its error message.
const (
	sampledDocuments = 100
	sampledBytes     = 1 << 20
)

// mayHaveWrongType reports whether the index has refused a document and accepted none. If it has accepted some,
// the refused documents are more likely to be wrong than the definition.
func (x *index) mayHaveWrongType() bool {
	return x.documents == 0 && (x.skipped > 0 || x.failure == trivetpb.Code_NOT_INDEXABLE)
}

// explainOmitted is whyOmitted, followed by typeAdvice if the definition may be at fault.
func (x *index) explainOmitted(text []byte) string {
	if !x.mayHaveWrongType() {
		return x.whyOmitted(text)
	}
	return x.whyOmitted(text) + x.typeAdvice(text)
}

// typeAdvice continues the result of whyOmitted with the type that the document's field has, and how to index
// it. It returns "" if the document is omitted for another reason.
func (def *indexDefinition) typeAdvice(text []byte) string {
	var d jsondoc.Document
	if !d.Parse(text) {
		return ""
	}
	for i, f := range def.spec.Fields {
		value := d.Get(def.fields[i])
		if value == nil || jsondoc.IsNull(value) {
			continue
		}
		_, isScalar := appendValue(nil, f, value)
		_, isArray := encodeElements(f, value)
		if f.Each && isArray || !f.Each && isScalar {
			continue
		}
		switch found, fix := describeMismatch(f, value); {
		case isArray && def.each < 0, fix == "": // in the first case, whyOmitted has already suggested Each
			return ""
		case value[0] == '[' && def.each >= 0 && def.each != i: // only one field may have Each
			return ""
		default:
			return fmt.Sprintf(", but is %s: to index such values, %s", found, fix)
		}
	}
	return ""
}

// describeMismatch returns the kind of a JSON value that the field does not accept, and the change to the index
// that would accept it. Both are empty if there is no such change.
func describeMismatch(f *trivetpb.IndexField, value []byte) (found, fix string) {
	const recreate = "drop the index and create it "
	switch value[0] {
	case '{':
		return "an object", recreate + "on a field within that object"
	case '[':
		for first := range jsondoc.Elements(value) {
			kind, fieldType := scalarType(first)
			proposed := &trivetpb.IndexField{Type: trivetpb.IndexField_Type(trivetpb.IndexField_Type_value[strings.ToUpper(fieldType)])}
			_, fitsNow := appendValue(nil, f, first)
			if _, wouldFit := encodeElements(proposed, value); fitsNow || kind == "" || !wouldFit {
				break
			}
			return "an array with " + kind, recreate + `with "each" and the type ` + fieldType + " for that field"
		}
		return "", ""
	}
	kind, fieldType := scalarType(value)
	switch {
	case kind == "":
		return "", ""
	case f.Each:
		return kind, recreate + `without "each", and with the type ` + fieldType + " for that field"
	}
	return kind, recreate + "with the type " + fieldType + " for that field"
}

// scalarType returns the kind of a JSON value and the name of the field type that suits it. Both are empty if no
// type accepts the value.
func scalarType(value []byte) (kind, fieldType string) {
	if _, ok := jsondoc.AppendTime(nil, value); ok {
		return "a time", "time"
	}
	if _, ok := jsondoc.AppendText(nil, value, false); ok {
		return "a string", "text"
	}
	if _, ok := jsondoc.AppendDecimal(nil, value); ok {
		return "a number", "decimal"
	}
	if _, ok := jsondoc.AppendBoolean(nil, value); ok {
		return "a boolean", "boolean"
	}
	return "", ""
}

// wrongQueryValue returns the problem of a query value that the field does not accept. If the index has no
// entries, nothing shows that its type is right, so the problem also says how to change it.
func (x *index) wrongQueryValue(f *trivetpb.IndexField, text []byte) *trivetpb.Problem {
	p := trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the value for field %q must be %s", f.Field, fieldTypes[f.Type])
	var d jsondoc.Document
	switch valid := d.Parse(text); {
	case valid && jsondoc.IsNull(d.Get(nil)) && f.Default != "":
		p.Detail += ", not null: to find the documents in which it is missing or null, query for its default, " + f.Default
	case valid && jsondoc.IsNull(d.Get(nil)):
		p.Detail += `, not null: to find the documents in which it is missing or null, give the field a "default" in the index, and query for that`
	case valid && x.documents == 0:
		if kind, fieldType := scalarType(d.Get(nil)); kind != "" {
			p.Detail += fmt.Sprintf("; the index has no entries: if documents have %s there, drop the index and create it with the type %s for that field", kind, fieldType)
		}
	}
	return p
}

// explainInvalidQuery returns p, unless the first documents show that the index has the wrong type. A corrected
// query would then match nothing, so the result describes the index instead.
func (v *View) explainInvalidQuery(x *index, p *trivetpb.Problem) *trivetpb.Problem {
	if !x.mayHaveWrongType() {
		return p
	}
	documents, bytes := 0, 0
	for item := range v.Range(PrefixRange(x.spec.Prefix), RangeOptions{}) {
		if advice := x.typeAdvice(item.Value); advice != "" {
			return trivetpb.Problemf(p.Code, "index %q skips every document, so no query can match: %s%s", x.spec.Name, x.whyOmitted(item.Value), advice)
		}
		if documents, bytes = documents+1, bytes+len(item.Value); documents == sampledDocuments || bytes >= sampledBytes {
			break
		}
	}
	return p
}
