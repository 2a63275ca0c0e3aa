package request

import (
	"mime"
	"net/http"
	"strings"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// form is the schema of a JSON body: its field names, the required fields, and the function that decodes a
// field.
type form struct {
	fields []string
	needed strictjson.FieldSet
	read   func(d *decoder, place int) *strictjson.Error
}

// Body reads the JSON body of a request, and refuses one of more than maxBytes.
type Body func(maxBytes int) ([]byte, *trivetpb.Problem)

// BodyOf returns a Body that has already been read.
func BodyOf(data []byte) Body {
	return func(maxBytes int) ([]byte, *trivetpb.Problem) {
		if len(data) > maxBytes {
			return nil, TooLarge(maxBytes, "the document has more than %d bytes", maxBytes)
		}
		return data, nil
	}
}

// decode returns which fields the body has. An empty body counts as an empty document. notNull, if given,
// replaces conditionFields as the fields that refuse null.
func (body Body) decode(maxBytes int, f form, notNull ...string) (strictjson.FieldSet, *trivetpb.Problem) {
	data, p := body(maxBytes)
	if p != nil {
		return 0, p
	}
	if len(data) == 0 {
		data = []byte("{}")
	}
	return f.decode(data, notNull...)
}

func (f form) decode(data []byte, notNull ...string) (strictjson.FieldSet, *trivetpb.Problem) {
	d := newDecoder(data)
	if notNull != nil {
		d.NotNull = notNull
	}
	seen, err := d.Object(f.fields, func(place int) *strictjson.Error { return f.read(d, place) })
	if err == nil {
		err = d.End()
	}
	switch missing := f.needed &^ seen; {
	case err != nil:
		return 0, err.Problem()
	case missing != 0:
		return 0, Invalid("field %s is missing", missing.First(f.fields))
	}
	return seen, nil
}

// only returns a variant of f, for one of several calls that share the form. The variant rejects fields that
// are not in known, and requires those in needed.
func (f form) only(known, needed strictjson.FieldSet) form {
	return form{fields: f.fields, needed: needed, read: func(d *decoder, place int) *strictjson.Error {
		if !known.Has(place) {
			return d.Fail("this call has no such field")
		}
		return f.read(d, place)
	}}
}

// BodyType returns the media type of a request's body, which must be one of the known types. It assumes JSON if
// the Content-Type is missing, or is the form type that `curl -d` sends: such callers do mean JSON, and the
// decoder rejects any other body. Browsers let any web page send both kinds of request without a preflight.
// That is safe, because the server refuses cross-origin writes of every type.
func BodyType(h http.Header, known ...string) (string, *trivetpb.Problem) {
	given := h.Get("Content-Type")
	if given == "" || given == media.JSON { // every call with a typed body accepts JSON
		return media.JSON, nil
	}
	name, parameters, err := mime.ParseMediaType(given)
	if err != nil {
		return "", UnsupportedMediaType("the Content-Type %s is malformed", strictjson.Shown(given))
	}
	if charset := parameters["charset"]; charset != "" && !strings.EqualFold(charset, "utf-8") {
		return "", UnsupportedMediaType("the charset %s is not supported, only UTF-8 is", strictjson.Shown(charset))
	}
	if name == media.Form {
		return media.JSON, nil
	}
	for _, k := range known {
		if name == k {
			return k, nil
		}
	}
	return "", UnsupportedMediaType("the Content-Type %s is not supported here, only %s", strictjson.Shown(name), strings.Join(known, " and "))
}
