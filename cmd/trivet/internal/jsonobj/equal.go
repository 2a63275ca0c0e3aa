package jsonobj

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"trivet/internal/jsondoc"
)

// Equal reports whether two values have the same bytes, or are JSON objects or arrays that differ only in
// whitespace, escapes, the order of members and the notation of numbers. Other values may be plain text, so the
// versions 1.1 and 1.10 differ.
func Equal(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, y := decodeContainer(a), decodeContainer(b)
	return x != nil && y != nil && equalValues(x, y)
}

// decodeContainer returns nil unless text is a valid document that is an object or array.
func decodeContainer(text []byte) (value any) {
	if !jsondoc.Valid(text) {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if first := bytes.TrimSpace(text)[0]; first != '{' && first != '[' || d.Decode(&value) != nil {
		return nil
	}
	return value
}

func equalValues(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, equalValues)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equalValues)
	case json.Number:
		b, ok := b.(json.Number)
		return ok && (a == b || equalDecimals(a, b))
	}
	return a == b
}

// equalDecimals compares numbers without rounding. It returns false for those beyond the limits of a decimal.
func equalDecimals(a, b json.Number) bool {
	x, validX := jsondoc.AppendDecimal(nil, []byte(a))
	y, validY := jsondoc.AppendDecimal(nil, []byte(b))
	return validX && validY && bytes.Equal(x, y)
}
