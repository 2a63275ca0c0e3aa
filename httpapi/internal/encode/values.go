package encode

import (
	"bytes"

	"trivet/httpapi/internal/request"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// ValueForm is how a JSON response represents values.
type ValueForm uint8

const (
	// TextValues uses the field value, or value64 for binary data.
	TextValues ValueForm = iota
	// JSONValues embeds valid documents in the field json, and is TextValues for the rest.
	JSONValues
	// noValues omits values.
	noValues
	// validDocuments is JSONValues for values that are known to be valid.
	validDocuments
)

// ParseValueForm parses ?values=.
func ParseValueForm(q *request.Query) (ValueForm, *trivetpb.Problem) {
	switch text, given := q.Get("values"); {
	case !given, text == "text":
		return TextValues, nil
	case text == "json":
		return JSONValues, nil
	}
	return 0, request.Invalid("parameter values must be text or json")
}

// Unless returns noValues if keysOnly is set, and otherwise f.
func (f ValueForm) Unless(keysOnly bool) ValueForm {
	if keysOnly {
		return noValues
	}
	return f
}

// appendValue appends a value as the field value, value64 or json.
func appendValue(b, value []byte, form ValueForm) []byte {
	if !form.embeds(value) {
		return strictjson.AppendBytes(b, "value", value)
	}
	return appendOnOneLine(append(b, `"json":`...), value)
}

// embeds reports whether the value is represented as the field json.
func (f ValueForm) embeds(value []byte) bool {
	return f == validDocuments || f == JSONValues && request.IsDocument(value)
}

// appendOnOneLine appends part of a valid JSON document without its CR and LF bytes, because streams need one
// item per line. That is safe, because these bytes occur only between tokens.
func appendOnOneLine(b, value []byte) []byte {
	for line := range bytes.SplitSeq(value, []byte("\n")) {
		for part := range bytes.SplitSeq(line, []byte("\r")) {
			b = append(b, part...)
		}
	}
	return b
}
