package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
)

// The document and the routes name the same paths, methods and parameters.
func TestOpenAPIDocumentDescribesEveryResource(t *testing.T) {
	doc := openAPIRoot(t)
	s, err := New(newSoloNode(), Config{})
	require.NoError(t, err)
	resources := s.resources()
	require.Len(t, resources, len(doc.at("paths").fields))
	for _, rs := range resources {
		item := doc.at("paths", rs.path)
		require.NotNil(t, item, "%s is not described", rs.path)
		methods := []string{http.MethodOptions}
		for name := range item.operations() {
			methods = append(methods, name)
		}
		slices.Sort(methods)
		require.Equal(t, rs.allow(), strings.Join(methods, ", "), rs.path)
		for name, op := range item.operations() {
			m, _, _ := rs.lookUp(name)
			known := with(m.params, "timeout")
			var described []string
			for _, p := range op.parameters() {
				if p.fields["in"] == "query" {
					described = append(described, p.fields["name"].(string))
				}
			}
			slices.Sort(known)
			slices.Sort(described)
			if !rs.anyQuery {
				require.Equal(t, known, described, "%s %s", name, rs.path)
			}
			require.NotNil(t, op.at("responses", "403"), "%s %s: browsers may be refused", name, rs.path)
			for status := range op.at("responses").fields {
				for _, h := range []string{"Trivet-Revision", "Trivet-Node", "Trivet-Cluster"} {
					require.Contains(t, op.at("responses", status, "headers").fields, h, "%s %s %s", name, rs.path, status)
				}
			}
		}
	}
}

// The document's schemas must accept days for long durations, or validating clients would reject them.
func TestOpenAPISchemasAcceptTTLsInDays(t *testing.T) {
	var document any
	require.NoError(t, json.Unmarshal(openAPIDocument, &document))
	found := 0
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, member := range v {
				walk(member)
			}
		case map[string]any:
			schema, ok := v["schema"].(map[string]any) // of a parameter
			if !ok {
				schema = v
			}
			pattern, ok := schema["pattern"].(string)
			if description, _ := v["description"].(string); ok && strings.Contains(description, "3650d") {
				found++
				require.Regexp(t, pattern, "1d12h", description)
			}
			for _, member := range v {
				walk(member)
			}
		}
	}
	walk(document)
	require.Greater(t, found, 6)
}

// Responses match the OpenAPI document in status, media type, body and headers.
func TestResponsesMatchOpenAPI(t *testing.T) {
	doc := openAPIRoot(t)
	d := openDoor(t, newSoloNode(), Config{MaxValueBytes: 100})
	d.node.put(t, "a", "1", "b/1", "2", "text", "x", "\xff/\xfe", "\xff", "c", "3")
	ndjson := "Accept: application/x-ndjson"
	lease := "/v1/leases/" + itoa(int(d.grant("1h")))
	held := d.lock("held", `{"ttl":"1h","owner":"somebody"}`)
	token := itoa(int(held.Token))
	session := d.session()
	sessions := "/v1/sessions/" + strings.TrimPrefix(session, "Trivet-Session: ")
	_, err := d.node.apply([]*trivetpb.Command{{Command: &trivetpb.Command_LockAcquire{LockAcquire: &trivetpb.LockAcquire{Name: []byte("held"), TtlMs: 5000, WaitMs: 5000}}}}, nil)
	require.NoError(t, err)
	snapshot := d.do("GET", "/v1/snapshot", "").body
	for _, call := range []struct {
		method, path, target, body string
		headers                    []string
	}{
		{"GET", "/v1/kv/{key}", "/v1/kv/a", "", nil},
		{"GET", "/v1/kv/{key}", "/v1/kv/a", "", []string{"Accept: application/json"}},
		{"GET", "/v1/kv/{key}", "/v1/kv/%ff%2f%fe", "", []string{"Accept: application/json"}},
		{"GET", "/v1/kv/{key}", "/v1/kv/a", "", []string{`If-None-Match: "2"`}},
		{"GET", "/v1/kv/{key}", "/v1/kv/none", "", nil},
		{"GET", "/v1/kv/{key}", "/v1/kv/a?revision=99", "", nil},
		{"GET", "/v1/kv/{key}", "/v1/kv/a?wait_revision=0", "", nil},
		{"GET", "/v1/kv/{key}", "/v1/kv/none?wait_revision=1&timeout=1ms", "", nil},
		{"GET", "/v1/kv/{key}", "/v1/kv/a", "", []string{`If-Match: "9"`}},
		{"HEAD", "/v1/kv/{key}", "/v1/kv/a", "", nil},
		{"PUT", "/v1/kv/{key}", "/v1/kv/a?prev=true", "2", nil},
		{"PUT", "/v1/kv/{key}", "/v1/kv/new", "2", nil},
		{"PUT", "/v1/kv/{key}", "/v1/kv/new", "2", []string{"If-None-Match: *"}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/new", strings.Repeat("x", 101), nil},
		{"PUT", "/v1/kv/{key}", "/v1/kv/new", "x", []string{"Content-Encoding: gzip"}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/new?lease=4", "x", nil},
		{"POST", "/v1/kv/{key}", "/v1/kv/n?add=-4", "", nil},
		{"POST", "/v1/kv/{key}", "/v1/kv/text?add=-4", "", nil},
		{"POST", "/v1/kv/{key}", "/v1/kv/large?add=9007199254740993", "", nil},
		{"POST", "/v1/batch", "/v1/batch", `{"ops":[{"op":"add","key":"large","delta":1}]}`, nil},
		{"DELETE", "/v1/kv/{key}", "/v1/kv/new?prev=true", "", nil},
		{"DELETE", "/v1/kv/{key}", "/v1/kv/new", "", []string{"Origin: http://evil.example"}},
		{"GET", "/v1/kv", "/v1/kv", "", nil},
		{"GET", "/v1/kv", "/v1/kv?delimiter=/&limit=2&keys_only=true", "", nil},
		{"GET", "/v1/kv", "/v1/kv?delimiter=/", "", nil},
		{"GET", "/v1/kv", "/v1/kv?limit=0", "", nil},
		{"HEAD", "/v1/kv", "/v1/kv", "", nil},
		{"DELETE", "/v1/kv", "/v1/kv?prefix=c", "", nil},
		{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"get","key":"a"},{"op":"get","key":"none"},{"op":"range","prefix":"","limit":2}]}`, nil},
		{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"put","key":"a","value":"3","prev":true},{"op":"delete","prefix":"b/","prev":true},{"op":"add","key":"n","delta":1}]}`, nil},
		{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"txn","if":[{"key":"a","target":"version","op":"==","number":0}],"else":[{"op":"get","key":"a"},{"op":"txn"}]}]}`, nil},
		{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"range","prefix":"","all":true,"sort":"mod_revision","order":"desc","revision":2,"min_mod_revision":1,"max_mod_revision":9,"min_create_revision":1,"max_create_revision":9}]}`, nil},
		{"POST", "/v1/txn", "/v1/txn", `{"then":[{"op":"range","prefix":"","revision":1000}]}`, nil},
		{"POST", "/v1/txn", "/v1/txn", `[]`, nil},
		{"POST", "/v1/batch", "/v1/batch", `{"ops":[{"op":"put","key":"a","value":"3","prev":true},{"op":"txn","then":[{"op":"get","key":"a"}]},{"op":"get","key":"a"},{"op":"get","key":""}]}`, nil},
		{"GET", "/v1/cluster", "/v1/cluster", "", nil},
		{"POST", "/v1/cluster/members", "/v1/cluster/members", `{"id":"n4","peer":"10.0.0.4:7171","role":"replica"}`, nil},
		{"POST", "/v1/cluster/members", "/v1/cluster/members", `{"id":"n4"}`, nil},
		{"POST", "/v1/cluster/members", "/v1/cluster/members", `{"id":"n4"}`, []string{"Content-Type: text/plain"}},
		{"DELETE", "/v1/cluster/members/{id}", "/v1/cluster/members/n4", "", nil},
		{"DELETE", "/v1/cluster/members/{id}", "/v1/cluster/members/n4", "x", nil},
		{"POST", "/v1/cluster/members/{id}/promote", "/v1/cluster/members/n4/promote", "", nil},
		{"POST", "/v1/cluster/members/{id}/demote", "/v1/cluster/members/n4/demote", "", nil},
		{"POST", "/v1/cluster/finalize", "/v1/cluster/finalize", "", nil},
		{"POST", "/v1/cluster/transfer", "/v1/cluster/transfer", `{"to":"n2"}`, nil},
		{"GET", "/v1/status", "/v1/status", "", nil},
		{"GET", "/v1/activity", "/v1/activity", "", nil},
		{"GET", "/ui/{file}", "/ui/", "", nil},
		{"GET", "/ui/{file}", "/ui/keys", "", nil},
		{"GET", "/ui/{file}", "/ui/style.css", "", nil},
		{"GET", "/ui/{file}", "/ui/mark.svg", "", nil},
		{"GET", "/ui/{file}", "/ui/none.js", "", nil},
		{"HEAD", "/ui/{file}", "/ui/main.js", "", nil},
		{"GET", "/livez", "/livez", "", nil},
		{"GET", "/readyz", "/readyz?max_lag=4", "", nil},
		{"GET", "/metrics", "/metrics", "", nil},
		{"GET", "/metrics", "/metrics", "", []string{"Accept: application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"}},
		{"GET", "/v1/openapi.json", "/v1/openapi.json", "", nil},
		{"GET", "/v1/kv", "/v1/kv?delimiter=/", "", []string{ndjson}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/mortal?ttl=1h", "1", []string{"Idempotency-Key: k", "Trivet-Guard: held=" + token}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/mortal?ttl=1h", "1", []string{"Idempotency-Key: k", "Trivet-Guard: held=" + token}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/mortal?ttl=2h", "1", []string{"Idempotency-Key: k"}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/mortal", "1", []string{"Trivet-Guard: held=99"}},
		{"PUT", "/v1/kv/{key}", "/v1/kv/mortal", "1", []string{"Trivet-Session: 5;seq=1"}},
		{"DELETE", "/v1/kv/{key}", "/v1/kv/none", "", []string{session + ";seq=1"}},
		{"DELETE", "/v1/kv/{key}", "/v1/kv/none", "", []string{session + ";seq=1"}},
		{"POST", "/v1/txn", "/v1/txn", `{"guard":[{"lock":"held","token":` + token + `}],"then":[{"op":"put","key":"a","value":"3","ttl":"1h"}]}`, nil},
		{"POST", "/v1/batch", "/v1/batch", `{"session":` + strings.TrimPrefix(session, "Trivet-Session: ") + `,"ack":1,"ops":[{"op":"put","key":"a","value":"3","ttl":"1m","seq":2,"guard":[{"lock64":"aGVsZA==","token":` + token + `}]},{"op":"add","key":"n","delta":1,"seq":3},{"op":"delete","key":"n","seq":4},{"op":"txn","seq":5}]}`, nil},
		{"POST", "/v1/batch", "/v1/batch", `{"session":` + strings.TrimPrefix(session, "Trivet-Session: ") + `,"ack":1,"ops":[{"op":"add","key":"n","delta":1,"seq":3}]}`, nil},
		{"POST", "/v1/leases", "/v1/leases", `{"ttl":"10s"}`, []string{"Idempotency-Key: l"}},
		{"POST", "/v1/leases", "/v1/leases", `{"ttl":"10s"}`, []string{"Idempotency-Key: l"}},
		{"POST", "/v1/leases", "/v1/leases", `{"ttl":"0s"}`, nil},
		{"GET", "/v1/leases", "/v1/leases", "", nil},
		{"GET", "/v1/leases", "/v1/leases?limit=1", "", nil},
		{"HEAD", "/v1/leases", "/v1/leases", "", nil},
		{"GET", "/v1/leases/{id}", lease, "", nil},
		{"GET", "/v1/leases/{id}", "/v1/leases/" + itoa(int(held.Lease)), "", nil},
		{"GET", "/v1/leases/{id}", "/v1/leases/7", "", nil},
		{"PUT", "/v1/leases/{id}", lease, "", nil},
		{"PUT", "/v1/leases/{id}", "/v1/leases/7", "", nil},
		{"DELETE", "/v1/leases/{id}", lease, "", nil},
		{"DELETE", "/v1/leases/{id}", lease, "", nil},
		{"GET", "/v1/locks", "/v1/locks?prefix=h&limit=1", "", nil},
		{"GET", "/v1/locks", "/v1/locks?cursor=!", "", nil},
		{"HEAD", "/v1/locks", "/v1/locks", "", nil},
		{"GET", "/v1/locks/{name}", "/v1/locks/held", "", nil},
		{"GET", "/v1/locks/{name}", "/v1/locks/%ff", "", nil},
		{"HEAD", "/v1/locks/{name}", "/v1/locks/held", "", nil},
		{"POST", "/v1/locks/{name}", "/v1/locks/a%2Fb", `{"ttl":"10s","wait":"1s","owner":"me"}`, nil},
		{"POST", "/v1/locks/{name}", "/v1/locks/held", `{}`, nil},
		{"POST", "/v1/locks/{name}", "/v1/locks/held", `{"wait":"5ms"}`, nil},
		{"PUT", "/v1/locks/{name}", "/v1/locks/held", `{"token":` + token + `}`, nil},
		{"PUT", "/v1/locks/{name}", "/v1/locks/held", `{"token":99}`, nil},
		{"DELETE", "/v1/locks/{name}", "/v1/locks/held?token=" + token, "", nil},
		{"DELETE", "/v1/locks/{name}", "/v1/locks/held?token=" + token, "", nil},
		{"PUT", "/v1/pools/{pool}", "/v1/pools/b", ``, []string{"Idempotency-Key: p"}},
		{"PUT", "/v1/pools/{pool}", "/v1/pools/b", ``, []string{"Idempotency-Key: p"}},
		{"PUT", "/v1/pools/{pool}", "/v1/pools/b", `{"partitions":256,"ttl":"10s","moves":1,"settle":"1s","handover":"10s"}`, nil},
		{"PUT", "/v1/pools/{pool}", "/v1/pools/b", `{"partitions":1}`, nil},
		{"PUT", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/a", `{"address":"h:1","weight":2,"zone":"z","replace":true}`, nil},
		{"PUT", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/c", `{"address":"h:2"}`, nil},
		{"PUT", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/c", `{"address":"h:3"}`, nil},
		{"PUT", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/c", `{"token":99}`, nil},
		{"GET", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/a", "", nil},
		{"GET", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/none", "", nil},
		{"HEAD", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/a", "", nil},
		{"PUT", "/v1/pools/{pool}/followers/{id}", "/v1/pools/b/followers/f", `{"revision":1,"ttl":"10s"}`, nil},
		{"PUT", "/v1/pools/{pool}/followers/{id}", "/v1/pools/none/followers/f", `{"revision":1}`, nil},
		{"POST", "/v1/pools/{pool}/instances/{id}/drain", "/v1/pools/b/instances/a/drain?wait=1ms", "", nil},
		{"GET", "/v1/pools", "/v1/pools", "", nil},
		{"GET", "/v1/pools/{pool}", "/v1/pools/b", "", nil},
		{"GET", "/v1/pools/{pool}", "/v1/pools/none", "", nil},
		{"HEAD", "/v1/pools/{pool}", "/v1/pools/b", "", nil},
		{"GET", "/v1/pools/{pool}/owner", "/v1/pools/b/owner?key=a", "", nil},
		{"GET", "/v1/pools/{pool}/targets", "/v1/pools/b/targets", "", nil},
		{"POST", "/v1/pools/{pool}/release", "/v1/pools/b/release", `{"partitions":[{"partition":1,"token":99}]}`, nil},
		{"PUT", "/v1/kv/{key}", "/v1/kv/owned", "1", []string{"Trivet-Owner: b/1=99"}},
		{"POST", "/v1/txn", "/v1/txn", `{"guard":[{"pool":"b","partition":1,"token":99}]}`, nil},
		{"DELETE", "/v1/pools/{pool}/followers/{id}", "/v1/pools/b/followers/f", "", nil},
		{"DELETE", "/v1/pools/{pool}/instances/{id}", "/v1/pools/b/instances/a", "", nil},
		{"DELETE", "/v1/pools/{pool}", "/v1/pools/b", "", nil},
		{"DELETE", "/v1/pools/{pool}", "/v1/pools/b?force=true", "", nil},
		{"POST", "/v1/sessions", "/v1/sessions", `{"ttl":"1s"}`, nil},
		{"GET", "/v1/sessions", "/v1/sessions?limit=1", "", nil},
		{"HEAD", "/v1/sessions", "/v1/sessions", "", nil},
		{"PUT", "/v1/sessions/{id}", sessions, "", nil},
		{"DELETE", "/v1/sessions/{id}", sessions, "", nil},
		{"DELETE", "/v1/sessions/{id}", sessions, "", nil},
		{"POST", "/v1/compact", "/v1/compact", `{"revision":2}`, []string{"Idempotency-Key: c"}},
		{"POST", "/v1/compact", "/v1/compact", `{"revision":2}`, []string{"Idempotency-Key: c"}},
		{"POST", "/v1/compact", "/v1/compact", `{"revision":1}`, nil},
		{"POST", "/v1/compact", "/v1/compact", `{"revision":1}`, []string{"Idempotency-Key: c"}},
		{"POST", "/v1/compact", "/v1/compact", `{"revision":9007199254740991}`, nil},
		{"PUT", "/v1/quotas", "/v1/quotas?prefix=capped/", `{"limit_bytes":1}`, nil},
		{"PUT", "/v1/quotas", "/v1/quotas?prefix=capped/", `{"limit_bytes":0}`, nil},
		{"PUT", "/v1/quotas", "/v1/quotas?prefix=capped/&each=true", `{"limit_bytes":1}`, nil},
		{"PUT", "/v1/quotas", "/v1/quotas?prefix=capped/a/", `{"limit_bytes":1}`, nil},
		{"GET", "/v1/kv", "/v1/kv?delimiter=/&usage=true", "", nil},
		{"GET", "/v1/quotas", "/v1/quotas", "", nil},
		{"HEAD", "/v1/quotas", "/v1/quotas", "", nil},
		{"DELETE", "/v1/quotas", "/v1/quotas?prefix=capped/", "", nil},
		{"DELETE", "/v1/quotas", "/v1/quotas?prefix=capped/", "", nil},
		{"POST", "/v1/free", "/v1/free", `{"name":"shop","leases":true}`, nil},
		{"POST", "/v1/free", "/v1/free", `{"name":""}`, nil},
		{"POST", "/v1/advance", "/v1/advance", `{"at_least":9007199254740991}`, nil},
		{"POST", "/v1/advance", "/v1/advance", `{}`, nil},
		{"GET", "/v1/snapshot", "/v1/snapshot", "", nil},
		{"HEAD", "/v1/snapshot", "/v1/snapshot", "", nil},
		{"GET", "/v1/log", "/v1/log", "", nil},
		{"GET", "/v1/log", "/v1/log?from_index=1", "", nil},
		{"GET", "/v1/log", "/v1/log?from_index=9007199254740991", "", nil},
		{"GET", "/v1/log", "/v1/log?wait=2m", "", nil},
		{"HEAD", "/v1/log", "/v1/log", "", nil},
		{"PUT", "/v1/snapshot", "/v1/snapshot", snapshot, nil},
		{"PUT", "/v1/snapshot", "/v1/snapshot", "x", nil},
		{"PUT", "/v1/snapshot", "/v1/snapshot", "x", []string{"Content-Type: text/plain"}},
	} {
		r := d.do(call.method, call.target, call.body, call.headers...)
		op := doc.at("paths", call.path, strings.ToLower(call.method))
		described := op.at("responses", itoa(r.status))
		require.NotNil(t, described, "%s %s: %d is not described: %s", call.method, call.target, r.status, r.body)
		for name := range r.header {
			if strings.HasPrefix(name, "Trivet-") || name == "Vary" || name == "Etag" || name == "Content-Disposition" {
				require.True(t, hasHeader(described.at("headers"), name), "%s %s: header %s of %d is not described", call.method, call.target, name, r.status)
			}
		}
		if call.method == http.MethodHead || r.status == http.StatusNotModified {
			continue
		}
		mediaType := described.content(r.header.Get("Content-Type"))
		require.NotNil(t, mediaType, "%s %s: %s is not described", call.method, call.target, r.header.Get("Content-Type"))
		if strings.Contains(r.header.Get("Content-Type"), "json") {
			documents := []string{r.body}
			if r.header.Get("Content-Type") == media.NDJSON {
				documents = slices.Collect(strings.Lines(r.body))
			}
			for _, line := range documents {
				var v any
				require.NoError(t, json.Unmarshal([]byte(line), &v))
				require.NoError(t, mediaType.at("schema").validate(v), "%s %s: %s", call.method, call.target, line)
			}
		}
		if call.body != "" && r.status < 300 && op.at("requestBody").content("application/json") != nil {
			var v any
			require.NoError(t, json.Unmarshal([]byte(call.body), &v))
			schema := op.at("requestBody").content("application/json").at("schema")
			if !strings.HasPrefix(call.target, "/v1/kv/") {
				require.NoError(t, schema.validate(v), call.body)
			}
		}
	}
}

func hasHeader(headers *specObject, name string) bool {
	for described := range headers.fields {
		if strings.EqualFold(described, name) {
			return true
		}
	}
	return false
}

// The document that is served is the one that is embedded.
func TestOpenAPIDocumentIsServed(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	r := d.do("GET", "/v1/openapi.json", "")
	body, err := io.ReadAll(strings.NewReader(r.body))
	require.NoError(t, err)
	require.True(t, bytes.Equal(openAPIDocument, body))
	var document struct{ Security *[]any }
	require.NoError(t, json.Unmarshal(body, &document))
	require.Equal(t, &[]any{map[string]any{}, map[string]any{"token": []any{}}}, document.Security, "a token is asked for, or is not")
}
