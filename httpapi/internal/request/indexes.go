package request

import (
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// indexDocumentBytes is the maximum size of an index definition. It leaves room for the longest allowed prefix.
const indexDocumentBytes = 64 << 10

var columnTypes = map[string]trivetpb.IndexField_Type{
	"text":    trivetpb.IndexField_TEXT,
	"decimal": trivetpb.IndexField_DECIMAL,
	"boolean": trivetpb.IndexField_BOOLEAN,
	"time":    trivetpb.IndexField_TIME,
}

// IndexSpec decodes the definition of an index. strictGiven reports whether it has the field strict.
func IndexSpec(name string, body Body) (spec *trivetpb.IndexSpec, strictGiven bool, _ *trivetpb.Problem) {
	var doc apijson.IndexSpec
	v := body.unmarshal(indexDocumentBytes, &doc)
	spec = &trivetpb.IndexSpec{Name: name, Prefix: []byte(apijson.Join(doc.Prefix, doc.Prefix64)), Unique: doc.Unique, Strict: apijson.Value(doc.Strict)}
	each(v, "fields", doc.Fields, func(f apijson.IndexField) {
		columnType, known := columnTypes[f.Type]
		column := &trivetpb.IndexField{Field: apijson.Value(f.Field), Type: columnType, FoldAscii: apijson.Value(f.Fold) == "ascii", Each: f.Each}
		if !isNull(f.Default) {
			column.Default = string(f.Default) // the store validates it
		}
		v.check(f.Field != nil, `: field "field" is missing`)
		v.check(f.Type != "", `: field "type" is missing`)
		v.check(known, ".type: must be text, decimal, boolean or time")
		v.check(f.Fold == nil || column.FoldAscii || *f.Fold == "none", ".fold: must be ascii or none")
		spec.Fields = append(spec.Fields, column)
	})
	v.require("fields", doc.Fields != nil)
	v.check((doc.Prefix != nil) != (doc.Prefix64 != nil), "exactly one of the fields prefix and prefix64 is required")
	return spec, doc.Strict != nil, v.problem
}
