package request

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
)

// indexDocumentBytes is the maximum size of an index definition. It leaves room for the longest allowed prefix.
const indexDocumentBytes = 64 << 10

// The indexes in specFields.
const (
	specPrefix = iota
	specPrefix64
	specUnique
	specStrict
	specColumns
)

var specFields = []string{specPrefix: "prefix", specPrefix64: "prefix64", specUnique: "unique", specStrict: "strict", specColumns: "fields"}

// The indexes in columnFields, which describes one indexed field.
const (
	columnField = iota
	columnType
	columnFold
	columnDefault
	columnEach
)

var columnFields = []string{columnField: "field", columnType: "type", columnFold: "fold", columnDefault: "default", columnEach: "each"}

var columnTypes = map[string]trivetpb.IndexField_Type{
	"text":    trivetpb.IndexField_TEXT,
	"decimal": trivetpb.IndexField_DECIMAL,
	"boolean": trivetpb.IndexField_BOOLEAN,
	"time":    trivetpb.IndexField_TIME,
}

var columnFolds = map[string]bool{"none": false, "ascii": true}

// IndexSpec decodes the definition of an index. strictGiven reports whether it has the field strict.
func IndexSpec(name string, body Body) (spec *trivetpb.IndexSpec, strictGiven bool, _ *trivetpb.Problem) {
	spec = &trivetpb.IndexSpec{Name: name}
	read := func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case specPrefix:
			spec.Prefix, err = d.bytes(fieldPrefix)
		case specPrefix64:
			spec.Prefix, err = d.bytes(fieldPrefix64)
		case specUnique:
			spec.Unique, err = d.Bool()
		case specStrict:
			spec.Strict, err = d.Bool()
		case specColumns:
			err = d.Array(func() *strictjson.Error {
				column := &trivetpb.IndexField{}
				spec.Fields = append(spec.Fields, column)
				return d.decodeColumn(column)
			})
		}
		return err
	}
	seen, p := body.decode(indexDocumentBytes, form{fields: specFields, needed: strictjson.Fields(specColumns), read: read})
	if p == nil && seen.Has(specPrefix) == seen.Has(specPrefix64) {
		p = Invalid("exactly one of the fields prefix and prefix64 is required")
	}
	return spec, seen.Has(specStrict), p
}

func (d *decoder) decodeColumn(column *trivetpb.IndexField) *strictjson.Error {
	return d.objectWith(columnFields, strictjson.Fields(columnField, columnType), func(place int) (err *strictjson.Error) {
		switch place {
		case columnField:
			column.Field, err = d.Text()
		case columnType:
			column.Type, err = named(d, columnTypes, "text, decimal, boolean or time")
		case columnFold:
			column.FoldAscii, err = named(d, columnFolds, "ascii or none")
		case columnDefault:
			var text []byte
			text, err = d.document()
			column.Default = string(text)
		case columnEach:
			column.Each, err = d.Bool()
		}
		return err
	})
}
