package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/jsondoc"
)

// decoder decodes a JSON document of the API.
type decoder struct {
	strictjson.Decoder
	// elements counts the operations, comparisons, increments and guards decoded so far.
	elements int
	// depth is the number of txns that surround the current position.
	depth int
}

// conditionFields restrict when a write applies, or what a query of a batch returns. A null there usually comes
// from a variable that lacks its value, and treating it as an omission would lift the restriction.
var conditionFields = []string{"if", "if_match", "if_none_match", "guard", "token", "min", "max", "unique", "unchanged", "query", "where"}

func newDecoder(document []byte) *decoder {
	return &decoder{Data: document, NotNull: conditionFields}
}

// countElement increments elements, and rejects the document if it has more than MaxElements.
func (d *decoder) countElement() *strictjson.Error {
	if d.elements++; d.elements > MaxElements {
		return &strictjson.Error{Refused: tooManyElements()}
	}
	return nil
}

// objectWith is Object for an object that must have the required fields.
func (d *decoder) objectWith(fields []string, required strictjson.FieldSet, read func(place int) *strictjson.Error) *strictjson.Error {
	d.SkipSpace()
	at := d.Pos
	seen, err := d.Object(fields, read)
	if missing := required &^ seen; err == nil && missing != 0 {
		d.Pos = at
		return d.Fail("field %q is missing", missing.First(fields))
	}
	return err
}

// revision decodes the number of a revision.
func (d *decoder) revision() (uint64, *strictjson.Error) {
	n, err := d.Uint(MaxNumber)
	if err == nil && n == 0 {
		err = d.Fail("must be a positive revision")
	}
	return n, err
}

// named decodes a string that must be one of the names.
func named[T any](d *decoder, names map[string]T, list string) (T, *strictjson.Error) {
	raw, err := d.Raw()
	v, ok := names[string(raw)]
	if err == nil && !ok {
		err = d.Fail("must be %s", list)
	}
	return v, err
}

// IsDocument reports whether text is a valid JSON document. It may wait, because only a limited number of large
// documents are parsed at a time.
func IsDocument(text []byte) bool {
	jsondoc.AwaitTurn(len(text))
	defer jsondoc.EndTurn(len(text))
	return jsondoc.Valid(text)
}

// isNull reports whether the field json is null. If the operation needs a document and has no other value, null
// is that document. Otherwise the field counts as absent, like any other null field.
func isNull(document []byte) bool { return string(document) == "null" }

// document decodes a valid JSON document of any type. The result is its exact text, and aliases the
// request.
func (d *decoder) document() ([]byte, *strictjson.Error) {
	text, err := d.Value()
	if err == nil && !IsDocument(text) {
		d.Pos -= len(text)
		return nil, d.Fail("is malformed JSON, has duplicate names, or is nested more than %d deep", jsondoc.MaxDepth)
	}
	return text, err
}
