package httpapi

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/trivetpb"
)

// form describes a document: the names of its fields, those that are required, and for each a
// function that decodes it.
type form struct {
	fields []string
	needed strictjson.FieldSet
	read   func(d *decoder, place int) *strictjson.Error
}

// readForm reads the body of a call, and returns which fields it has. An empty body counts as an
// empty document.
func (c *call) readForm(maxBytes int, f form) (strictjson.FieldSet, *trivetpb.Problem) {
	if _, p := documentType(c.r.Header, jsonType); p != nil {
		return 0, p
	}
	if p := noPrecondition(c.r.Header); p != nil {
		return 0, p
	}
	body, p := c.readBody(maxBytes, "the document")
	if p != nil {
		return 0, p
	}
	if len(body) == 0 {
		body = []byte("{}")
	}
	return f.decode(body)
}

func (f form) decode(data []byte) (strictjson.FieldSet, *trivetpb.Problem) {
	d := newDecoder(data)
	seen, err := d.Object(f.fields, func(place int) *strictjson.Error { return f.read(d, place) })
	if err == nil {
		err = d.End()
	}
	switch missing := f.needed &^ seen; {
	case err != nil:
		return 0, err.Problem()
	case missing != 0:
		return 0, badRequest("field %s is missing", missing.First(f.fields))
	}
	return seen, nil
}

// only restricts a form that several calls share to the known fields, and requires the needed ones.
func (f form) only(known, needed strictjson.FieldSet) form {
	return form{fields: f.fields, needed: needed, read: func(d *decoder, place int) *strictjson.Error {
		if !known.Has(place) {
			return d.Fail("this call has no such field")
		}
		return f.read(d, place)
	}}
}
