package httpapi

import "trivet/httpapi/internal/strictjson"

// decoder decodes a JSON document of the API.
type decoder struct {
	strictjson.Decoder
	// elements is the number of operations, comparisons and guards so far.
	elements int
	// depth is the number of txns that surround the current position.
	depth int
}

func newDecoder(document []byte) *decoder {
	return &decoder{Decoder: strictjson.Decoder{Data: document}}
}

// countElement counts an operation, comparison or guard, and refuses the document if it has too
// many.
func (d *decoder) countElement() *strictjson.Error {
	if d.elements++; d.elements > maxElements {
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
	n, err := d.Uint(maxNumber)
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
