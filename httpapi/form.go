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

// jsonBody reads the JSON body of a request, and refuses one of more than maxBytes.
type jsonBody func(maxBytes int) ([]byte, *trivetpb.Problem)

// decode returns which fields the body has. An empty body counts as an empty document.
func (body jsonBody) decode(maxBytes int, f form) (strictjson.FieldSet, *trivetpb.Problem) {
	data, p := body(maxBytes)
	if p != nil {
		return 0, p
	}
	if len(data) == 0 {
		data = []byte("{}")
	}
	return f.decode(data)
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
