package httpapi

import (
	"encoding/json"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"
)

// spec is the parsed OpenAPI document. The module deploy/check validates the document itself.
type spec struct {
	root     specObject
	mu       sync.Mutex // guards compiler
	compiler *jsonschema.Compiler
}

// specObject is a JSON object in the document.
type specObject struct {
	spec     *spec
	location string
	fields   map[string]any
}

var loadSpec = sync.OnceValues(func() (*spec, error) {
	const name = "file:///openapi.json"
	s := &spec{compiler: jsonschema.NewCompiler()}
	s.root = specObject{spec: s, location: name + "#"}
	if err := json.Unmarshal(openAPIDocument, &s.root.fields); err != nil {
		return nil, err
	}
	return s, s.compiler.AddResource(name, s.root.fields)
})

func openAPIRoot(t testing.TB) *specObject {
	t.Helper()
	s, err := loadSpec()
	require.NoError(t, err)
	return &s.root
}

// at returns the object at a path, following references, or nil if there is none.
func (o *specObject) at(path ...string) *specObject {
	for _, name := range path {
		fields, ok := o.fields[name].(map[string]any)
		if !ok {
			return nil
		}
		o = &specObject{o.spec, o.location + "/" + url.PathEscape(strings.ReplaceAll(name, "/", "~1")), fields}
		if name != "schema" { // The compiler resolves these, and keeps the keywords beside $ref.
			o = o.resolve()
		}
	}
	return o
}

func (o *specObject) resolve() *specObject {
	if ref, ok := o.fields["$ref"].(string); ok {
		return o.spec.root.at(strings.Split(ref, "/")[1:]...)
	}
	return o
}

func (o *specObject) operations() map[string]*specObject {
	ops := map[string]*specObject{}
	for name := range o.fields {
		if op := o.at(name); op != nil {
			ops[strings.ToUpper(name)] = op
		}
	}
	return ops
}

func (o *specObject) parameters() (params []*specObject) {
	list, _ := o.fields["parameters"].([]any)
	for _, p := range list {
		params = append(params, (&specObject{spec: o.spec, fields: p.(map[string]any)}).resolve())
	}
	return params
}

// content returns the most specific media type that matches a Content-Type, or nil.
func (o *specObject) content(contentType string) *specObject {
	bare, _, _ := strings.Cut(contentType, ";")
	for _, name := range []string{contentType, bare, "*/*"} {
		if media := o.at("content", name); media != nil {
			return media
		}
	}
	return nil
}

// validate checks a decoded JSON value against the schema o.
func (o *specObject) validate(v any) error {
	o.spec.mu.Lock()
	schema, err := o.spec.compiler.Compile(o.location)
	o.spec.mu.Unlock()
	if err != nil {
		return err
	}
	return schema.Validate(v)
}
