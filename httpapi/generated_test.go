package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
)

// No request may cause an internal error or a panic. The requests follow the OpenAPI document, except that some
// have empty, missing, repeated or extreme fields. TRIVET_HTTP_SEED selects other seeds.
func TestGeneratedRequestsCauseNoInternalError(t *testing.T) {
	const requestsPerRoute = 60
	first, _ := strconv.ParseUint(os.Getenv("TRIVET_HTTP_SEED"), 10, 64)
	paths := openAPIRoot(t).at("paths")
	for _, path := range slices.Sorted(maps.Keys(paths.fields)) {
		for method, op := range paths.at(path).operations() {
			t.Run(method+strings.ReplaceAll(path, "/", " "), func(t *testing.T) {
				served := false
				for i := range uint64(longtest.Size(1, 6)) {
					synctest.Test(t, func(t *testing.T) {
						g := newRequestGenerator(t, first+i, method+path)
						for range requestsPerRoute {
							status := g.send(g.request(method, path, slices.Concat(paths.at(path).parameters(), op.parameters()), op.at("requestBody")))
							served = served || status < http.StatusBadRequest
						}
					})
				}
				needsCA := path == "/v1/join" || path == "/v1/ca"
				require.True(t, served || needsCA || first != 0 || testing.Short(), "every request was refused, so teach the generator the values of this route")
			})
		}
	}
}

// requestGenerator makes the requests of one seed, for a server that has one object of each kind.
type requestGenerator struct {
	t    *testing.T
	seed uint64
	rnd  *rand.Rand
	door *door
	// admin is the Authorization header.
	admin string
	// known has values that refer to those objects, or that a pattern requires. Its keys are the names of fields
	// and parameters, prefixed with the route's collection where a name has several meanings.
	known map[string][]string

	// The current request has a fault in each part with the probability faults, and each optional part with the
	// probability options.
	collection      string
	faults, options float64
}

func newRequestGenerator(t *testing.T, seed uint64, route string) *requestGenerator {
	var key [32]byte
	copy(key[:], fmt.Sprint(seed, len(route), route))
	node := newSoloNode()
	node.unixMS, node.keepsLog = uint64(time.Now().UnixMilli()), true
	g := &requestGenerator{t: t, seed: seed, rnd: rand.New(rand.NewChaCha8(key)), door: openVirtualDoor(t, node, Config{RequireToken: seed%2 == 1})}
	g.admin = node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	// create returns the field at a path in the response.
	create := func(method, target, body string, path ...any) string {
		r := g.door.do(method, target, body, g.admin)
		require.Less(t, r.status, 300, "%s %s: %s", method, target, r.body)
		var v any
		decoder := json.NewDecoder(strings.NewReader(r.body))
		decoder.UseNumber()
		require.NoError(t, decoder.Decode(&v))
		for _, step := range path {
			if name, ok := step.(string); ok {
				v = v.(map[string]any)[name]
			} else {
				v = v.([]any)[step.(int)]
			}
		}
		require.NotNil(t, v, "%s %s: %s", method, target, r.body)
		return fmt.Sprint(v)
	}
	create("PUT", "/v1/indexes/a", `{"prefix":"doc","fields":[{"field":"/n","type":"decimal"}]}`)
	create("PUT", "/v1/kv/doc?ttl=1h", `{"n":1}`)
	create("PUT", "/v1/kv/counter", "1")
	create("PUT", "/v1/quotas?prefix=doc", `{"limit_bytes":100000}`)
	create("PUT", "/v1/pools/a", `{"partitions":2,"settle":"0s"}`)
	instance := create("PUT", "/v1/pools/a/instances/a", `{"address":"host:1"}`, "token")
	create("PUT", "/v1/pools/a/followers/a", `{"revision":1}`)
	owner := create("GET", "/v1/pools/a/owner?partition=0", "", "token")
	lock := create("POST", "/v1/locks/a", `{"ttl":"1h"}`, "token")
	lease := create("POST", "/v1/leases", `{"ttl":"1h"}`, "lease")
	session := create("POST", "/v1/sessions", "", "session")
	token := tokenIDOf(t, node.withToken(t, 2, &trivetpb.APIToken{Name: "a", Metrics: true}))
	dead := create("POST", "/v1/queues/a/jobs", `{"value":"v"}`, "id")
	receive := func() string { return create("POST", "/v1/queues/a/receive", "{}", "jobs", 0, "receipt") }
	create("POST", "/v1/queues/a/jobs/"+dead+"/nack", `{"dead":true,"receipt":"`+receive()+`"}`)
	job := create("POST", "/v1/queues/a/jobs", `{"value":"v"}`, "id")
	keys := []string{"doc", "counter", "a"}
	g.known = map[string][]string{
		"key": keys, "prefix": keys, "start": keys, "end": {"z"}, "value": {"1", `{"n":2}`, "text"}, "field": {"/n"},
		"lease": {lease}, "leases id": {lease}, "session": {session}, "sessions id": {session},
		"token": {lock, owner, instance}, "locks token": {lock}, "tokens id": {fmt.Sprintf("%016x", token)},
		"queues id": {job, job, dead}, "txn id": {job, dead}, "batch id": {job, dead}, "receipt": {receive()},
		"address": {"host:1", "host:2"}, "peer": {"host:3"}, "hash": {strings.Repeat("ab", 32)}, "certificate": {"CN=a"},
		"wait": {"1s"}, "file": {"main.js"}, "expires_at": {"1999-01-01T00:00:00Z", "2001-01-01T00:00:00Z"}, "run_at": {"2001-01-01T00:00:00Z"},
		"Idempotency-Key": {"a", "b", "c", "d", "e", "f", "g", "h"},
		"Trivet-Session":  {session + ";seq=1", session + ";seq=2", session + ";seq=3;ack=1"},
		"Trivet-Guard":    {"a=" + lock, "a=" + lock, "a=99"},
		"Trivet-Owner":    {"a/0=" + owner, "a/0=" + owner, "a/1=99"},
		"body":            {"", "1", `{"n":3}`},
	}
	if route == "PUT/v1/snapshot" {
		g.known["body"] = append(g.known["body"], g.door.do("GET", "/v1/snapshot", "", g.admin).body)
	}
	return g
}

func anyOf[T any](g *requestGenerator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

func (g *requestGenerator) fault() bool { return g.rnd.Float64() < g.faults }

// count returns how often a field or parameter occurs.
func (g *requestGenerator) count(required bool) int {
	switch {
	case !required && g.rnd.Float64() >= g.options:
		return 0
	case g.fault():
		return anyOf(g, 0, 2)
	}
	return 1
}

// generatedRequest is a request in the form in which a failure prints it.
type generatedRequest struct {
	Method, Target, Body string
	Header               http.Header
}

func (g *requestGenerator) request(method, path string, parameters []*specObject, body *specObject) generatedRequest {
	g.collection, _, _ = strings.Cut(strings.TrimPrefix(path, "/v1/"), "/")
	g.faults, g.options = anyOf(g, 0, 0, 0.03, 0.15), anyOf(g, 0, 0.1, 0.25, 0.5)
	r, query := generatedRequest{Method: method, Header: http.Header{}}, url.Values{}
	for _, p := range parameters {
		name, in := p.fields["name"].(string), p.fields["in"]
		text := func() string {
			value := g.value(name, p.at("schema"), 0)
			_ = json.Unmarshal([]byte(value), &value) // only a string loses its quotes
			return value
		}
		// Identities and guards take their own paths through most handlers, so they also accompany plain requests.
		often := in == "header" && !strings.HasPrefix(name, "If-") && g.rnd.IntN(4) == 0
		if in == "path" {
			path = strings.Replace(path, "{"+name+"}", url.PathEscape(text()), 1)
			continue
		}
		for range g.count(p.fields["required"] == true || often) {
			if in == "query" {
				query.Add(name, text())
			} else {
				r.Header.Add(name, strings.ReplaceAll(text(), "\x00", "")) // net/http refuses to send that
			}
		}
	}
	r.Target = path + "?" + query.Encode()
	if g.rnd.IntN(3) == 0 {
		r.Header.Set("Accept", anyOf(g, "application/json", "application/x-ndjson", "application/x-protobuf", "text/event-stream"))
	}
	if body != nil {
		mediaType := anyOf(g, slices.Sorted(maps.Keys(body.at("content").fields))...)
		if body.at("content", "application/json") != nil && g.rnd.IntN(2) == 0 {
			mediaType = "application/json"
		}
		r.Header.Set("Content-Type", mediaType)
		if schema := body.at("content", "application/json", "schema"); schema == nil {
			r.Body = anyOf(g, g.values("body")...)
		} else if mediaType != "application/x-protobuf" { // an empty protobuf message is valid
			r.Body = g.value("", schema, 0)
		}
	}
	return r
}

func (g *requestGenerator) values(name string) []string {
	if values := g.known[g.collection+" "+name]; values != nil {
		return values
	}
	return g.known[name]
}

// value returns JSON for a schema. It builds text, because an object may repeat a field.
func (g *requestGenerator) value(name string, schema *specObject, depth int) string {
	if g.fault() {
		return anyOf(g, `null`, `""`, `""`, `[]`, `{}`, `[null]`, `[{}]`, `0`, `-1`, `true`, `"0s"`, `"\u0000"`, `"/"`, `9007199254740991`, `18446744073709551615`)
	}
	s := g.flatten(schema)
	child := func(fields any) *specObject { return &specObject{spec: schema.spec, fields: fields.(map[string]any)} }
	encode := func(v any) string {
		text, err := json.Marshal(v)
		require.NoError(g.t, err)
		return string(text)
	}
	if s["const"] != nil {
		return encode(s["const"])
	}
	if enum, ok := s["enum"].([]any); ok {
		return encode(anyOf(g, enum...))
	}
	known := g.values(strings.TrimSuffix(name, "64"))
	var parts []string
	switch s["type"] {
	case "object":
		properties, _ := s["properties"].(map[string]any)
		required, _ := s["required"].([]any)
		for _, field := range slices.Sorted(maps.Keys(properties)) {
			// The document cannot say that most objects need one of key, key64 and prefix, or a value.
			usual := slices.Contains([]string{"key", "value", "then", "receipt"}, field) && g.rnd.IntN(4) > 0
			for range g.count(usual || slices.Contains(required, any(field))) {
				parts = append(parts, encode(field)+":"+g.value(field, child(properties[field]), depth+1))
			}
		}
		return "{" + strings.Join(parts, ",") + "}"
	case "array":
		for n := anyOf(g, 0, 1, 1, 2, 3); n > 0 && depth < 6; n-- {
			parts = append(parts, g.value(name, child(s["items"]), depth+1))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case "boolean":
		return anyOf(g, "true", "true", "false")
	case "integer", "number":
		if len(known) > 0 && json.Valid([]byte(known[0])) {
			return anyOf(g, known...)
		}
		least, _ := s["minimum"].(float64)
		return strconv.FormatFloat(anyOf(g, least, least, least+1, least+2, cmp.Or(s["maximum"], any(1e9)).(float64)), 'f', 0, 64)
	case "string":
		text := "a"
		if pattern, _ := s["pattern"].(string); strings.Contains(pattern, "ms|s|m|h") {
			text = anyOf(g, "1ms", "5s", "5s", "1m")
		} else if examples, ok := s["examples"].([]any); known == nil && ok {
			text = anyOf(g, examples...).(string)
		} else if known != nil {
			text = anyOf(g, known...)
		}
		if s["contentEncoding"] == "base64" {
			text = base64.StdEncoding.EncodeToString([]byte(text))
		}
		return encode(text)
	}
	return anyOf(g, `1`, `"a"`, `{"n":2}`, `{"n":null}`, `[1]`) // any document
}

// flatten merges a schema with the one that it refers to, with all of its allOf, and with one of its alternatives.
func (g *requestGenerator) flatten(schema *specObject) map[string]any {
	merged := maps.Clone(schema.fields)
	parts, _ := merged["allOf"].([]any)
	parts = slices.Clone(parts)
	if merged["$ref"] != nil {
		parts = append(parts, schema.resolve().fields)
	}
	for _, keyword := range []string{"oneOf", "anyOf"} {
		if alternatives, ok := merged[keyword].([]any); ok {
			parts = append(parts, anyOf(g, alternatives...))
		}
	}
	for _, part := range parts {
		for keyword, value := range g.flatten(&specObject{spec: schema.spec, fields: part.(map[string]any)}) {
			switch own := merged[keyword]; {
			case own == nil:
				merged[keyword] = value
			case keyword == "required":
				merged[keyword] = slices.Concat(own.([]any), value.([]any))
			case keyword == "properties":
				all := maps.Clone(value.(map[string]any))
				maps.Copy(all, own.(map[string]any))
				merged[keyword] = all
			}
		}
	}
	return merged
}

// send checks the response and the server's log, and returns the status.
func (g *requestGenerator) send(r generatedRequest) int {
	// Only a watch outlasts this virtual time.
	ctx, cancel := context.WithTimeout(g.t.Context(), 5*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.Method, "http://"+g.door.addr+r.Target, strings.NewReader(r.Body))
	require.NoError(g.t, err)
	req.Header = r.Header.Clone()
	req.Header.Set("Authorization", strings.TrimPrefix(g.admin, "Authorization: "))
	what := fmt.Sprintf("seed %d: %+v", g.seed, r)
	resp, err := g.door.client.Transport.RoundTrip(req)
	require.NoError(g.t, err, what)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if g.collection != "watch" {
		require.NoError(g.t, err, what)
	}
	log := g.door.log.String()
	require.NotEqual(g.t, http.StatusInternalServerError, resp.StatusCode, "%s\n%s\n%s", what, body, log)
	require.NotContains(g.t, string(body), `"code":"internal"`, what) // in the result of a batch's operation
	require.NotContains(g.t, log, "level=ERROR", what)
	require.NotContains(g.t, log, "panic", what)
	return resp.StatusCode
}
