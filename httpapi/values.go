package httpapi

import (
	"bytes"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/jsondoc"
	"trivet/trivetpb"
)

// valueForm is how a JSON response represents values.
type valueForm uint8

const (
	// textValues uses the field value, or value64 for binary data.
	textValues valueForm = iota
	// jsonValues embeds valid documents in the field json, and is textValues for the rest.
	jsonValues
	// noValues omits values.
	noValues
	// validDocuments is jsonValues for values that are known to be valid.
	validDocuments
)

// parseValueForm parses ?values=.
func parseValueForm(q *query) (valueForm, *trivetpb.Problem) {
	switch text, given := q.get("values"); {
	case !given, text == "text":
		return textValues, nil
	case text == "json":
		return jsonValues, nil
	}
	return 0, badRequest("parameter values must be text or json")
}

// unless returns noValues if keysOnly is set, and otherwise f.
func (f valueForm) unless(keysOnly bool) valueForm {
	if keysOnly {
		return noValues
	}
	return f
}

// appendValue appends a value as the field value, value64 or json.
func appendValue(b, value []byte, form valueForm) []byte {
	if !form.embeds(value) {
		return strictjson.AppendBytes(b, "value", value)
	}
	return appendOnOneLine(append(b, `"json":`...), value)
}

// embeds reports whether the value is represented as the field json.
func (f valueForm) embeds(value []byte) bool {
	return f == validDocuments || f == jsonValues && isDocument(value)
}

// isDocument reports whether text is a valid JSON document. Large ones take turns.
func isDocument(text []byte) bool {
	jsondoc.AwaitTurn(len(text))
	defer jsondoc.EndTurn(len(text))
	return jsondoc.Valid(text)
}

// appendOnOneLine appends a part of a valid document, which has line breaks only between tokens. Streams
// need one item per line.
func appendOnOneLine(b, value []byte) []byte {
	for line := range bytes.SplitSeq(value, []byte("\n")) {
		for part := range bytes.SplitSeq(line, []byte("\r")) {
			b = append(b, part...)
		}
	}
	return b
}

// isNull reports whether the field json is null. That is the document null if the operation needs a
// document and has no other. Otherwise the field is absent, like any other that is null.
func isNull(document []byte) bool { return string(document) == "null" }

// document decodes a valid JSON document of any type. The result is its exact text, and aliases the
// request.
func (d *decoder) document() ([]byte, *strictjson.Error) {
	text, err := d.Value()
	if err == nil && !isDocument(text) {
		d.Pos -= len(text)
		return nil, d.Fail("is malformed JSON, has duplicate names, or is nested more than %d deep", jsondoc.MaxDepth)
	}
	return text, err
}
