package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// indexDocumentBytes limits an index definition. The longest prefix fits.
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

// createIndex serves PUT /v1/indexes/{index}.
func (s *Server) createIndex(c *call) *trivetpb.Problem {
	spec, p := decodeIndexSpec(c.pathVariable("{index}"), c.readJSON)
	if p != nil {
		return p
	}
	c.describeIndex(spec)
	created, p := c.proposeIndex(&trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}})
	if p.GetCode() == trivetpb.Code_PERMISSION_DENIED {
		return c.confirmIndex(spec, p)
	}
	if p != nil {
		return p
	}
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		// The index exists, so the outcome must not be not_applied. A retry is harmless.
		return &trivetpb.Problem{Code: p.Code, Unknown: true, Detail: "the index was created, but its state could not be read: repeat the request"}
	}
	defer v.Close()
	c.fresh = false // the response is that of a write
	info, ok := v.Index(spec.Name)
	if !ok {
		return &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Unknown: true, Detail: "the index was created, and has been dropped since"}
	}
	status := http.StatusOK
	if created {
		status = http.StatusAccepted
	}
	c.answer(status, jsonType, encodeIndex(info))
	return nil
}

// confirmIndex serves a declaration by a caller that may not create the index. It changes nothing, and
// succeeds if an identical index exists that the caller may read.
func (c *call) confirmIndex(spec *trivetpb.IndexSpec, denied *trivetpb.Problem) *trivetpb.Problem {
	v, p := c.view(raftnode.ReadOptions{}, 0)
	if p != nil {
		return p
	}
	defer v.Close()
	c.fresh = false
	if _, p := c.readableIndex(v); p != nil || !v.HasIndex(spec) {
		return denied
	}
	c.describeChanged(false)
	info, _ := v.Index(spec.Name)
	c.answer(http.StatusOK, jsonType, encodeIndex(info))
	return nil
}

// decodeIndexSpec decodes the definition of an index.
func decodeIndexSpec(name string, body jsonBody) (*trivetpb.IndexSpec, *trivetpb.Problem) {
	spec := &trivetpb.IndexSpec{Name: name}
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
		p = badRequest("exactly one of the fields prefix and prefix64 is required")
	}
	return spec, p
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

// dropIndex serves DELETE /v1/indexes/{index}. A missing index is not an error.
func (s *Server) dropIndex(c *call) *trivetpb.Problem {
	if p := c.noBody(); p != nil {
		return p
	}
	drop := &trivetpb.IndexDrop{Name: c.pathVariable("{index}")}
	deleted, p := c.proposeIndex(&trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: drop}})
	if p != nil {
		return p
	}
	b := strconv.AppendBool([]byte(`{"deleted":`), deleted)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// proposeIndex proposes a command that creates or drops an index, and reports whether it changed anything.
func (c *call) proposeIndex(command *trivetpb.Command) (bool, *trivetpb.Problem) {
	if p := firstProblem(c.refuseGuards(), store.CheckCommand(command, c.srv.limits)); p != nil {
		return false, p
	}
	result, p := c.proposeOne(command)
	changed := result.GetIndex().GetChanged()
	if p == nil {
		c.describeChanged(changed)
	}
	return changed, p
}

// getIndex serves GET /v1/indexes/{index}.
func (s *Server) getIndex(c *call) *trivetpb.Problem {
	v, p := c.indexView()
	if p != nil {
		return p
	}
	defer v.Close()
	name, p := c.readableIndex(v)
	if p != nil {
		return p
	}
	info, _ := v.Index(name)
	c.answer(http.StatusOK, jsonType, encodeIndex(info))
	return nil
}

// listIndexes serves GET /v1/indexes.
func (s *Server) listIndexes(c *call) *trivetpb.Problem {
	v, p := c.indexView()
	if p != nil {
		return p
	}
	defer v.Close()
	infos, p := permitted(c, v.Indexes(), func(t *access.Token, info store.IndexInfo) *trivetpb.Problem {
		return t.Prefix(access.Keys, info.Spec.Prefix, access.Read)
	})
	if p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writeIndexes(infos)
	doc.end()
	return nil
}

// indexView returns a view that is as fresh as requested. The caller must close it.
func (c *call) indexView() (*store.View, *trivetpb.Problem) {
	freshness, p := parseRead(&c.query)
	if p := firstProblem(p, noPrecondition(c.r.Header)); p != nil {
		return nil, p
	}
	if p := c.srv.gate.AwaitLevel(c.begin(), store.LevelData, "indexes"); p != nil {
		return nil, p
	}
	return c.view(freshness, 0)
}

// readableIndex returns the index name in the path, if the caller may read its whole prefix. The
// prefix is part of the state, so any valid token can learn that an index exists, but nothing else.
func (c *call) readableIndex(v *store.View) (string, *trivetpb.Problem) {
	name := c.pathVariable("{index}")
	spec := v.IndexSpec(name)
	p := c.may(func(t *access.Token) *trivetpb.Problem {
		if spec != nil && t.Prefix(access.Keys, spec.Prefix, access.Read) != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED,
				Detail: "the token lacks: read on the whole prefix of index " + strictjson.Shown(name)}
		}
		return nil
	})
	if p == nil && spec == nil {
		p = &trivetpb.Problem{Code: trivetpb.Code_NOT_FOUND, Detail: "index " + strictjson.Shown(name) + " does not exist"}
	}
	return name, p
}

// appendIndex appends an index's definition and state.
func appendIndex(b []byte, info store.IndexInfo) []byte {
	b = appendText(append(b, '{'), "name", info.Spec.Name)
	b = strictjson.AppendBytes(append(b, ','), "prefix", info.Spec.Prefix)
	b = strconv.AppendBool(append(b, `,"unique":`...), info.Spec.Unique)
	if info.Spec.Strict {
		b = append(b, `,"strict":true`...)
	}
	b = append(b, `,"fields":[`...)
	for i, column := range info.Spec.Fields {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(append(b, '{'), "field", column.Field)
		b = appendText(append(b, ','), "type", strings.ToLower(column.Type.String()))
		if column.FoldAscii {
			b = append(b, `,"fold":"ascii"`...)
		}
		if column.Default != "" {
			b = append(append(b, `,"default":`...), column.Default...)
		}
		if column.Each {
			b = append(b, `,"each":true`...)
		}
		b = append(b, '}')
	}
	b = appendText(append(b, "],"...), "state", indexState(info.State))
	switch info.State {
	case trivetpb.SnapshotIndex_BUILDING:
		b = appendNumber(b, `,"scanned":`, info.Scanned)
	case trivetpb.SnapshotIndex_FAILED:
		b = appendText(append(b, ','), "error", info.Error)
	}
	b = appendNumber(b, `,"entries":`, info.Entries)
	b = appendNumber(b, `,"skipped":`, info.Skipped)
	b = appendNumber(b, `,"bytes":`, info.Bytes)
	b = appendNumber(b, `,"documents":`, info.Documents)
	return append(appendNumber(b, `,"total":`, info.Total), '}')
}

// indexState returns the name of a state in responses.
func indexState(state trivetpb.SnapshotIndex_State) string { return strings.ToLower(state.String()) }

// writeIndexes writes a list of indexes.
func (w *writer) writeIndexes(infos []store.IndexInfo) {
	w.buf.b = append(w.buf.b, `{"indexes":`...)
	w.appendArray(len(infos), func(b []byte, i int) []byte { return appendIndex(b, infos[i]) })
	w.buf.b = append(w.buf.b, '}', '\n')
}

// encodeIndex encodes an index's definition and state.
func encodeIndex(info store.IndexInfo) []byte { return append(appendIndex(nil, info), '\n') }
