package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
)

// dataServer is a server at the newest level. Its exchanges are checked against the OpenAPI document.
type dataServer struct{ *door }

func newDataServer(t *testing.T, cfg Config) dataServer {
	return dataServer{openDoor(t, newSoloNode(), cfg)}
}

// expect sends a request, and requires the status and that the response contains each part of want
// between ellipses.
func (d dataServer) expect(request, body string, status int, want string, headers ...string) response {
	d.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	got := d.do(method, target, body, headers...)
	require.Equal(d.t, status, got.status, "%s %s: %s", request, body, got.body)
	for part := range strings.SplitSeq(want, "…") {
		require.Contains(d.t, got.body, part, "%s %s", request, body)
	}
	r, err := http.NewRequest(method, target, nil)
	require.NoError(d.t, err)
	rs, _ := d.srv.router.find(r)
	op := openAPIRoot(d.t).at("paths", rs.path, strings.ToLower(method))
	described := op.at("responses", itoa(status))
	require.NotNil(d.t, described, "%s: status %d is not described", request, status)
	conforms := func(o *specObject, mediaType, text string) {
		if o == nil || o.at("content", mediaType) == nil || !strings.HasSuffix(mediaType, "json") || mediaType == media.NDJSON || text == "" {
			return
		}
		var v any
		require.NoError(d.t, json.Unmarshal([]byte(text), &v))
		require.NoError(d.t, o.at("content", mediaType, "schema").validate(v), "%s: %s", request, text)
	}
	conforms(described, got.header.Get("Content-Type"), got.body)
	if status < 300 {
		conforms(op.at("requestBody"), media.JSON, body)
	}
	return got
}

// protoBatch sends operations as a protobuf batch.
func (d dataServer) protoBatch(ops []*trivetpb.Op, headers ...string) []*trivetpb.Result {
	d.t.Helper()
	req := &trivetpb.BatchRequest{}
	for _, op := range ops {
		req.Ops = append(req.Ops, &trivetpb.BatchOp{Op: op})
	}
	body, err := req.MarshalVT()
	require.NoError(d.t, err)
	got := d.do("POST", "/v1/batch", string(body), append(headers, "Content-Type: "+media.Protobuf)...)
	require.Equal(d.t, http.StatusOK, got.status, got.body)
	var resp trivetpb.BatchResponse
	require.NoError(d.t, resp.UnmarshalVT([]byte(got.body)))
	return resp.Results
}

func TestCounterAddBeyondMinOrMaxIsRejected(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("POST /v1/kv/n?add=5&max=5&ttl=1m", "", 200, `{"value":5,"revision":`)
	d.expect("POST /v1/kv/n?add=1&max=5", "", 409, `"code":"out_of_bounds"…"value":5`)
	d.expect("POST /v1/kv/n?add=-6&min=0", "", 409, `"value":5`)
	d.expect("POST /v1/txn", `{"then":[{"op":"add","key":"n","delta":-6,"min":0}]}`, 409, `"code":"out_of_bounds"…"value":5`)
	d.expect("POST /v1/batch", `{"ops":[{"op":"add","key":"n","delta":1,"max":5,"ttl":"1s"}]}`, 200, `{"status":409,…"value":5`)
	d.expect("POST /v1/kv/n?add=1&min=x", "", 400, "parameter min")
	d.node.advance(t, 61*time.Second)
	d.expect("GET /v1/kv/n", "", 404, "")
}

func TestTouchRenewsAKeysTTLAndKeepLeasePreservesIt(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("PUT /v1/kv/login?keep_lease=true", "x", 404, "key_not_found")
	d.expect("POST /v1/kv/login?touch=true", "", 404, "key_not_found")
	d.expect("PUT /v1/kv/login?ttl=1m", "1", 201, "")
	d.expect("PUT /v1/kv/login?keep_lease=true", "2", 200, "")
	d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"login","json":{"a":3},"keep_lease":true}]}`, 200, "")
	d.node.advance(t, 40*time.Second)
	d.expect("POST /v1/kv/login?touch=true&values=json", "", 200, `{"item":{"key":"login","json":{"a":3},…},"ttl":"1m0s","revision":`)
	d.node.advance(t, 40*time.Second)
	d.expect("POST /v1/txn", `{"then":[{"op":"touch","key":"login"}]}`, 200, `{"status":200,"item":{`)
	d.node.advance(t, 61*time.Second)
	d.expect("PUT /v1/kv/login", "4", 201, "")
	d.expect("POST /v1/kv/login?touch=true", "", 409, "no_ttl")
	d.expect("POST /v1/kv/login?touch=true&ttl=2m", "", 200, `"ttl":"2m0s"`)
	d.expect("POST /v1/kv/login?touch=true&add=1", "", 400, "touch cannot")
	d.expect("PUT /v1/kv/login?keep_lease=true&ttl=1m", "", 400, "keep_lease cannot")
}

func TestMergePatchesApplyWithinTheValueLimit(t *testing.T) {
	d := newDataServer(t, Config{MaxValueBytes: 100})
	const merge = "Content-Type: " + media.MergePatch
	d.node.put(t, "doc", `{"price":19.90,"stock":7,"old":1}`, "text", "x")
	d.expect("PATCH /v1/kv/doc", ` {"old":null,"name":"Ann"}`+"\r\n", 200, `"version":2`, merge)
	d.expect("GET /v1/kv/doc", "", 200, `{"price":19.90,"stock":7,"name":"Ann"}`)
	d.expect("PATCH /v1/kv/doc", `{}`, 412, "precondition_failed", merge, `If-Match: "1"`)
	d.expect("PATCH /v1/kv/none", `{}`, 404, "key_not_found")
	d.expect("PATCH /v1/kv/text", `{}`, 409, "not_a_document")
	d.expect("PATCH /v1/kv/doc", `[]`, 415, "", "Content-Type: application/json-patch+json")
	d.expect("PATCH /v1/kv/doc", "\ufeff{}", 400, "byte order mark")
	for _, body := range []string{"", "{", "}", `{"a":1,"a":2}`, "{} {}", "{]", "nul", `{"a":01}`, strings.Repeat("[", 33) + strings.Repeat("]", 33)} {
		d.expect("PATCH /v1/kv/doc", body, 400, "the document: ")
	}

	const buy = `{"if":[{"key":"doc","target":"field","field":"/price","op":"<=","json":1.99e1}],
		"then":[{"op":"patch","key":"doc","add":[{"field":"/stock","delta":-4,"min":0},{"field":"/sold","delta":4}]}]}`
	d.expect("POST /v1/txn", buy, 200, `"succeeded":true,"results":[{"status":200,"version":3,"sums":[3,4]}]`)
	d.expect("POST /v1/txn", buy, 409, `"code":"out_of_bounds"…"value":3`)
	d.expect("POST /v1/txn", strings.Replace(buy, "<=", "<", 1), 200, `"succeeded":false`)
	d.expect("POST /v1/batch", `{"ops":[{"op":"patch","key":"doc","add":[{"field":"/n","delta":9007199254740993}]}]}`, 200,
		`"sums":[9007199254740993],"sums_text":["9007199254740993"]`)

	// The member's value limit applies to the result, on every path.
	grow := `{"more":"` + strings.Repeat("x", 60) + `"}`
	d.expect("PATCH /v1/kv/doc", grow, 413, `"limit":100`)
	d.expect("POST /v1/txn", `{"then":[{"op":"txn","then":[{"op":"patch","key":"doc","json":`+grow+`}]}]}`, 413, `"limit":100`)
	patch := &trivetpb.PatchOp{Key: []byte("doc"), Merge: []byte(grow)}
	require.Equal(t, trivetpb.Code_TOO_LARGE, d.protoBatch([]*trivetpb.Op{{Op: &trivetpb.Op_Patch{Patch: patch}}})[0].Problem.GetCode())
}

func TestPatchRetryIsDeduplicatedOnAMemberWithADifferentValueLimit(t *testing.T) {
	a := newDataServer(t, Config{MaxValueBytes: 100})
	b := dataServer{openDoor(t, a.node, Config{MaxValueBytes: 200})}
	a.node.put(t, "doc", `{}`)
	const op = `{"op":"patch","key":"doc","add":[{"field":"/n","delta":1}]}`
	for _, d := range []dataServer{a, b} {
		d.expect("POST /v1/txn", `{"then":[`+op+`]}`, 200, `"sums":[1]`, "Idempotency-Key: txn")
		d.expect("POST /v1/batch", `{"ops":[`+op+`]}`, 200, `"sums":[2]`, "Idempotency-Key: batch")
	}
	a.expect("POST /v1/txn", `{"then":[`+strings.Replace(op, ":1", ":2", 1)+`]}`, 422, "", "Idempotency-Key: txn")
}

func TestMalformedDocumentAndQueueOperationsGet400(t *testing.T) {
	d := newDataServer(t, Config{})
	for op, want := range map[string]string{
		`{"op":"put","key":"k","value":"1","json":1}`:                                       "mutually exclusive",
		`{"op":"put","key":"k","json":}`:                                                    "expected a value",
		`{"op":"put","key":"k","json":"\ud800"}`:                                            "unpaired surrogate",
		`{"op":"patch","key":"k"}`:                                                          "json or add is missing",
		`{"op":"patch","key":"k","add":[{"field":"/a"}]}`:                                   `add[0]: field \"delta\" is missing`,
		`{"op":"enqueue","json":1}`:                                                         "queue is missing",
		`{"op":"enqueue","queue":"q","json":1,"delay":"11y"}`:                               "to 3650d",
		`{"op":"ack","queue":"q","id":"i"}`:                                                 "receipt is missing",
		`{"op":"retry","queue":"q","id":"i","receipt":"r"}`:                                 "receipt cannot be used",
		`{"op":"receive","queue":"q","wait":"1s"}`:                                          "wait",
		`{"op":"txn","if":[{"key":"k","target":"field","op":"=="}]}`:                        "JSON Pointer",
		`{"op":"txn","if":[{"key":"k","target":"field","op":"==","field":"","value":"1"}]}`: "as json",
		`{"op":"txn","if":[{"key":"k","target":"value","op":"==","field":"","value":"1"}]}`: "requires target field",
	} {
		d.expect("POST /v1/txn", `{"then":[`+op+`]}`, 400, want)
		d.expect("POST /v1/batch", `{"ops":[`+op+`]}`, 400, want)
	}
}

func TestValuesCanBeWrittenAndReadAsEmbeddedJSON(t *testing.T) {
	d := newDataServer(t, Config{})
	d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"a","json": {"n":`+"\r\n"+`1.10,"s":"}\n"} },{"op":"put","key":"b","json":null}]}`, 200, "")
	d.node.put(t, "c", `{"a":1,"a":2}`)
	const stored, embedded = `{"n":` + "\r\n" + `1.10,"s":"}\n"}`, `"json":{"n":1.10,"s":"}\n"},`
	const all = embedded + `…"json":null,…"value":"{\"a\":1,\"a\":2}"`
	const axios = "Accept: application/json, text/plain, */*"
	require.Equal(t, stored, d.expect("GET /v1/kv/a?raw=true", "", 200, "", axios).body)
	d.expect("GET /v1/kv/a", "", 200, `{"key":"a","value":"{`, axios)
	d.expect("GET /v1/kv/a?values=json", "", 200, embedded)
	d.expect("GET /v1/kv/a?values=json&raw=true", "", 400, "")
	d.expect("GET /v1/kv/a?values=yaml", "", 400, "")
	d.expect("GET /v1/kv?values=json", "", 200, all)
	require.Equal(t, 3, strings.Count(d.expect("GET /v1/kv?values=json", "", 200, all, "Accept: "+media.NDJSON).body, "\n"))
	require.NotContains(t, d.expect("GET /v1/kv?values=json&keys_only=true", "", 200, `"size":4`).body, "json")
	d.expect("POST /v1/txn?values=json", `{"then":[{"op":"range","prefix":""}]}`, 200, all)
	d.expect("POST /v1/batch?values=json", `{"ops":[{"op":"get","key":"a"}]}`, 200, embedded)
	d.expect("GET /v1/watch?values=json&follow=false&initial=true", "", 200, all)
	d.expect("GET /v1/watch?values=json&follow=false&oldest=true", "", 200, all)
	d.expect("GET /v1/watch?follow=false&oldest=true", "", 200, `"value":"null"`)
	d.expect("PUT /v1/kv/a?values=json&prev=true", "1", 200, embedded)
	d.expect("DELETE /v1/kv/a?values=json&prev=true", "", 200, `"json":1,`)
}

func TestRangeResumesAfterAGivenKey(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.put(t, "a", "", "p/1", "", "p/2/x", "", "p/2/y", "", "p/3", "", "z", "")
	for query, want := range map[string]string{
		"after=":                              "p/1 p/2/x p/2/y p/3",
		"after=0":                             "p/1 p/2/x p/2/y p/3",
		"after=p/1":                           "p/2/x p/2/y p/3",
		"after64=cC8y&limit=1":                "p/2/x",
		"after=q":                             "",
		"after=p/3&reverse=true":              "p/2/y p/2/x p/1",
		"after=zz&reverse=true":               "p/3 p/2/y p/2/x p/1",
		"after=a&reverse=true":                "",
		"after=p/1&delimiter=/":               "p/3 p/2/",
		"after=p/2/&delimiter=/":              "p/3",
		"after=p/2/&delimiter=/&reverse=true": "p/1",
	} {
		var page struct {
			Items    []struct{ Key string }
			Prefixes []string
			Count    int
		}
		d.expect("GET /v1/kv?prefix=p/&"+query, "", 200, "").loosely(t, &page)
		var keys []string
		for _, it := range page.Items {
			keys = append(keys, it.Key)
		}
		require.Equal(t, want, strings.Join(append(keys, page.Prefixes...), " "), query)
		require.Equal(t, 4, page.Count, query)
		d.expect("GET /v1/kv?prefix=p/&"+query, "", 200, "", "Accept: "+media.NDJSON)
	}
	var first struct{ Next string }
	d.expect("GET /v1/kv?after=a&limit=1", "", 200, `"p/1"`).loosely(t, &first)
	d.expect("GET /v1/kv?after=a&limit=1&cursor="+first.Next, "", 200, `"p/2/x"`)
	d.expect("GET /v1/kv?after=a&count_only=true", "", 400, "")
}

func TestAReceiveInASessionTakesItsJobsOnce(t *testing.T) {
	d := newDataServer(t, Config{})
	for i := range 4 {
		d.expect("POST /v1/queues/q/jobs", fmt.Sprintf(`{"json":%d}`, i), 201, "")
	}
	var opened struct{ Session uint64 }
	d.expect("POST /v1/sessions", "", 201, "").loosely(t, &opened)
	batch := fmt.Sprintf(`{"session":%d,"ops":[{"op":"receive","queue":"q","limit":2,"visibility":"1h","max_attempts":3,"skip_suspects":true,"seq":1}]}`, opened.Session)
	header := func(seq int) string { return fmt.Sprintf("Trivet-Session: %d;seq=%d", opened.Session, seq) }
	for range 2 {
		d.expect("POST /v1/batch?values=json", batch, 200, `"jobs":[…"json":0…"json":1`)
		d.expect("POST /v1/queues/q/receive?values=json", `{"limit":2}`, 200, `"jobs":[…"json":0…"json":1`, header(1))
		d.expect("POST /v1/queues/q/receive?values=json", `{}`, 200, `"jobs":[…"json":2`, header(2))
	}
	d.expect("GET /v1/queues/q", "", 200, `"ready":1,"in_flight":3`)
	d.expect("POST /v1/batch", `{"ops":[{"op":"receive","queue":"q","ordered":true}]}`, 200, `"jobs":[]`)
	d.expect("POST /v1/queues/q/receive", `{"wait":"1s"}`, 400, "a receive that waits", header(3))
	d.expect("POST /v1/txn", `{"then":[{"op":"receive","queue":"q"}]}`, 400, "a transaction cannot receive")
}
