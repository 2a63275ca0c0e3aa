package httpapi

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
)

// nullCase is a document with an optional field that is null, and the same without the field.
type nullCase struct{ field, with, without string }

// nullCases derives a case for each optional field in a schema, at any depth.
type nullCases struct {
	root *specObject
	open map[string]bool // the references that are being expanded
}

// alternatives resolves references, and returns the schemas that a value may follow.
func (g nullCases) alternatives(schema map[string]any, visit func(map[string]any)) {
	if ref, ok := schema["$ref"].(string); ok {
		if !g.open[ref] {
			g.open[ref] = true
			g.alternatives(g.root.at(strings.Split(ref, "/")[1:]...).fields, visit)
			delete(g.open, ref)
		}
		return
	}
	if choices, ok := schema["oneOf"].([]any); ok && schema["properties"] == nil {
		for _, choice := range choices {
			g.alternatives(choice.(map[string]any), visit)
		}
		return
	}
	visit(schema)
}

// required returns the fields that an object needs, taking the first of any choice.
func (g nullCases) required(schema map[string]any) (names []string) {
	list, _ := schema["required"].([]any)
	for _, name := range list {
		names = append(names, name.(string))
	}
	if choices, ok := schema["oneOf"].([]any); ok {
		names = append(names, g.required(choices[0].(map[string]any))...)
	}
	parts, _ := schema["allOf"].([]any)
	for _, part := range parts {
		names = append(names, g.required(part.(map[string]any))...)
	}
	return names
}

// members returns the required fields of an object with sample values, except one.
func (g nullCases) members(schema map[string]any, except string) (members []string) {
	for _, name := range g.required(schema) {
		if name != except {
			members = append(members, fmt.Sprintf("%q:%s", name, g.sample(schema["properties"].(map[string]any)[name].(map[string]any))))
		}
	}
	return members
}

func (g nullCases) sample(schema map[string]any) string {
	var samples []string
	nullCases{g.root, map[string]bool{}}.alternatives(schema, func(s map[string]any) {
		if len(samples) > 0 {
			return
		}
		var v any = "a"
		if listed, ok := s["enum"].([]any); ok {
			v = listed[0]
		} else if listed, ok := s["examples"].([]any); ok {
			v = listed[0]
		} else if s["const"] != nil {
			v = s["const"]
		}
		switch s["type"] {
		case "integer":
			v = 1
		case "object":
			v = json.RawMessage("{" + strings.Join(g.members(s, ""), ",") + "}")
		case "array":
			v = json.RawMessage("[" + g.sample(s["items"].(map[string]any)) + "]")
		}
		text, _ := json.Marshal(v)
		samples = append(samples, string(text))
	})
	return samples[0]
}

func (g nullCases) of(schema map[string]any) (cases []nullCase) {
	g.alternatives(schema, func(s map[string]any) {
		if items, ok := s["items"].(map[string]any); ok {
			for _, c := range g.of(items) {
				cases = append(cases, nullCase{c.field, "[" + c.with + "]", "[" + c.without + "]"})
			}
		}
		properties, _ := s["properties"].(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(properties)) {
			// The field comes first, so that no error in a sample can hide its own.
			object := func(value string) string {
				return "{" + strings.Join(append([]string{fmt.Sprintf("%q:%s", name, value)}, g.members(s, name)...), ",") + "}"
			}
			if !slices.Contains(g.required(s), name) {
				cases = append(cases, nullCase{name, object("null"), "{" + strings.Join(g.members(s, ""), ",") + "}"})
			}
			for _, c := range g.of(properties[name].(map[string]any)) {
				cases = append(cases, nullCase{c.field, object(c.with), object(c.without)})
			}
		}
	})
	return cases
}

func TestNullInAnOptionalFieldThatIsNoConditionIsTreatedAsOmitted(t *testing.T) {
	root, total := openAPIRoot(t), 0
	variable := regexp.MustCompile(`\{\w+\}`)
	node := newSoloNode()
	srv, err := New(node, Config{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer srv.Close()
	send := func(method, path, body string) (int, string) {
		w := httptest.NewRecorder()
		srv.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
		var problem struct{ Detail string }
		_ = json.Unmarshal(w.Body.Bytes(), &problem)
		return w.Code, problem.Detail
	}
	status, detail := send("PUT", "/v1/indexes/1", `{"prefix":"i/","fields":[{"field":"/n","type":"decimal"}]}`)
	require.Less(t, status, 300, detail)
	for _, path := range slices.Sorted(maps.Keys(root.at("paths").fields)) {
		for method, op := range root.at("paths", path).operations() {
			schema := op.at("requestBody", "content", media.JSON, "schema")
			if schema == nil {
				continue
			}
			target := variable.ReplaceAllString(path, "1")
			for _, c := range (nullCases{root, map[string]bool{}}).of(schema.fields) {
				if isFilter := strings.Contains(target+c.with, "query") && slices.Contains(queryFilters, c.field); isFilter || slices.Contains(conditionFields, c.field) {
					continue
				}
				send(method, target, c.without) // so that both of the following find the same state
				status, detail := send(method, target, c.without)
				if c.field == "json" && status == 400 && strings.Contains(detail, "missing") {
					continue // null is the operand
				}
				total++
				gotStatus, gotDetail := send(method, target, c.with)
				require.Equal(t, fmt.Sprint(status, detail), fmt.Sprint(gotStatus, gotDetail), "%s %s %s", method, path, c.with)
			}
		}
	}
	t.Logf("%d fields", total)
	require.Greater(t, total, 300)
}

// queryFilters are the optional fields without which a query returns every document.
var queryFilters = []string{"equal", "in", "prefix", "query"}

func TestAFilterThatIsNullIsRefused(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	require.Less(t, d.do("PUT", "/v1/indexes/team", `{"prefix":"orders/","fields":[{"field":"/team","type":"text"}]}`).status, 300)
	d.node.put(t, "orders/1", `{"team":"red"}`)
	batch := func(op string) string { return d.do("POST", "/v1/batch", `{"ops":[`+op+`]}`).body }
	query := func(q string) []string {
		return []string{d.do("POST", "/v1/indexes/team/query", q).body, batch(`{"op":"query","index":"team","query":` + q + `}`)}
	}
	for _, body := range query(`{"equal":[],"start":null,"end":null,"after":null}`) {
		require.Contains(t, body, "orders/1")
	}
	refused := []string{batch(`{"op":"range","prefix":null}`), d.do("POST", "/v1/txn", `{"then":[{"op":"range","prefix":null}]}`).body}
	for _, q := range []string{`{"in":null}`, `{"equal":null}`, `{"equal":[null]}`, `{"prefix":null}`, `{"where":null}`, `null`} {
		refused = append(refused, query(q)...)
	}
	for _, body := range refused {
		require.Contains(t, body, `"code":"bad_request"`)
	}
}

func TestNullInTheFieldNamedJSONIsAValueOnlyIfTheOpStillNeedsOne(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "doc", `{"a":null,"n":1}`, "null", "null")
	for body, want := range map[string]string{
		`{"if":[{"key":"doc","target":"field","field":"/a","op":"==","json":null}]}`:         `"succeeded":true`,
		`{"if":[{"key":"doc","target":"field","field":"/n","op":"==","json":null}]}`:         `"succeeded":false`,
		`{"if":[{"key":"doc","target":"field","field":"/a","op":"is_null","json":null}]}`:    `"succeeded":true`,
		`{"if":[{"key":"null","target":"value","op":"==","json":null}]}`:                     `"succeeded":true`,
		`{"if":[{"key":"null","target":"value","op":"==","value":"x","json":null}]}`:         `"succeeded":false`,
		`{"if":[{"key":"null","target":"version","op":"==","number":1,"json":null}]}`:        `"succeeded":true`,
		`{"then":[{"op":"put","key":"a","value":null,"json":null},{"op":"get","key":"a"}]}`:  `"value":"null"`,
		`{"then":[{"op":"put","key":"b","value":"x","json":null},{"op":"get","key":"b"}]}`:   `"value":"x"`,
		`{"then":[{"op":"patch","key":"doc","json":null,"add":[{"field":"/n","delta":1}]}]}`: `"sums":[2]`,
		`{"then":[{"op":"get","key":"null","json":null}]}`:                                   `"succeeded":true`,
		`{"then":null,"then":[]}`: "more than once",
		`{"than":null}`:           "unknown field",
		`{"then":nullx}`:          "expected a comma",
		`{"then":[null]}`:         "expected an object",
	} {
		require.Contains(t, d.do("POST", "/v1/txn", body).body, want, body)
	}
}
