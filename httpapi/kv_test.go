package httpapi

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func itoa(n int) string { return strconv.Itoa(n) }

// step is one request of a scenario and its expected response.
type step struct {
	method, path, body string
	headers            []string // "Name: value"
	status             int
	// want is the whole body or, if status is an error, the problem's code. It is not checked if empty.
	want string
	// wantHeaders are headers that must be there: "Name: value".
	wantHeaders []string
}

// play plays a scenario on a fresh server.
func play(t *testing.T, steps []step) {
	t.Helper()
	d := openDoor(t, newSoloNode(), Config{})
	for i, s := range steps {
		r := d.do(s.method, s.path, s.body, s.headers...)
		require.Equal(t, s.status, r.status, "step %d: %s %s: %s", i, s.method, s.path, r.body)
		switch {
		case s.want == "":
		case r.status >= 400:
			require.Equal(t, s.want, r.problem(t).Code, "step %d", i)
		default:
			require.Equal(t, s.want, strings.TrimSuffix(r.body, "\n"), "step %d: %s %s", i, s.method, s.path)
		}
		for _, h := range s.wantHeaders {
			name, value, _ := strings.Cut(h, ": ")
			require.Equal(t, value, r.header.Get(name), "step %d: header %s", i, name)
		}
	}
}

func TestKeyReadAndWriteScenarios(t *testing.T) {
	for name, steps := range map[string][]step{
		"a value comes back as it was put": {
			{method: "PUT", path: "/v1/kv/a", body: "one", status: 201, want: `{"revision":2,"version":1,"created":true}`, wantHeaders: []string{"Trivet-Revision: 2", "Content-Type: application/json"}},
			{method: "GET", path: "/v1/kv/a", status: 200, want: "one", wantHeaders: []string{
				`ETag: "2"`, "Trivet-Create-Revision: 2", "Trivet-Version: 1", "Trivet-Lease: 0", "Trivet-Revision: 2",
				"Content-Type: application/octet-stream", "Content-Length: 3", "Trivet-Consistency: linearizable", "Trivet-Staleness: 0"}},
			{method: "HEAD", path: "/v1/kv/a", status: 200, wantHeaders: []string{`ETag: "2"`, "Content-Length: 3"}},
			{method: "PUT", path: "/v1/kv/a", body: "two", status: 200, want: `{"revision":3,"version":2,"created":false}`},
			{method: "GET", path: "/v1/kv/a", status: 200, want: "two", wantHeaders: []string{`ETag: "3"`, "Trivet-Create-Revision: 2", "Trivet-Version: 2"}},
		},
		"an empty value is a value": {
			{method: "PUT", path: "/v1/kv/a", status: 201},
			{method: "GET", path: "/v1/kv/a", status: 200, wantHeaders: []string{"Content-Length: 0"}},
			{method: "GET", path: "/v1/kv/a", headers: []string{"Accept: application/json"}, status: 200,
				want: `{"key":"a","value":"","create_revision":2,"mod_revision":2,"version":1,"lease":0}`},
		},
		"an item as JSON has text as text and other bytes as base64": {
			{method: "PUT", path: "/v1/kv/a", body: "x\"\n\x01é", status: 201},
			{method: "GET", path: "/v1/kv/a", headers: []string{"Accept: application/json"}, status: 200,
				want:        `{"key":"a","value":"x\"\n\u0001é","create_revision":2,"mod_revision":2,"version":1,"lease":0}`,
				wantHeaders: []string{"Content-Type: application/json", "Vary: Accept", `ETag: "2-json"`}},
			{method: "PUT", path: "/v1/kv/%ff", body: "\xff\xfe", status: 201},
			{method: "GET", path: "/v1/kv/%ff", headers: []string{"Accept: application/json, */*"}, status: 200,
				want: `{"key64":"/w==","value64":"//4=","create_revision":3,"mod_revision":3,"version":1,"lease":0}`},
			{method: "GET", path: "/v1/kv/%ff", headers: []string{"Accept: */*"}, status: 200, want: "\xff\xfe"},
			{method: "HEAD", path: "/v1/kv/%ff", headers: []string{"Accept: application/json"}, status: 200, wantHeaders: []string{"Content-Type: application/json", "Content-Length: 93"}},
		},
		"a missing key": {
			{method: "GET", path: "/v1/kv/a", status: 404, want: "key_not_found", wantHeaders: []string{"Trivet-Revision: 1", "Trivet-Consistency: linearizable"}},
			{method: "HEAD", path: "/v1/kv/a", status: 404},
			{method: "DELETE", path: "/v1/kv/a", status: 200, want: `{"deleted":0,"revision":1}`},
		},
		"If-Match holds a write to the revision that was read": {
			{method: "PUT", path: "/v1/kv/a", body: "1", headers: []string{"If-Match: *"}, status: 412, want: "precondition_failed"},
			{method: "PUT", path: "/v1/kv/a", body: "1", headers: []string{`If-Match: "9"`}, status: 412, want: "precondition_failed"},
			{method: "PUT", path: "/v1/kv/a", body: "1", headers: []string{"If-None-Match: *"}, status: 201},
			{method: "PUT", path: "/v1/kv/a", body: "2", headers: []string{"If-None-Match: *"}, status: 412, want: "precondition_failed"},
			{method: "PUT", path: "/v1/kv/a", body: "2", headers: []string{`If-Match: "2"`}, status: 200},
			{method: "PUT", path: "/v1/kv/a", body: "3", headers: []string{`If-Match: "2"`}, status: 412},
			{method: "PUT", path: "/v1/kv/a", body: "3", headers: []string{"If-Match: *"}, status: 200},
			{method: "DELETE", path: "/v1/kv/a", headers: []string{`If-Match: "2"`}, status: 412, want: "precondition_failed"},
			{method: "DELETE", path: "/v1/kv/a", headers: []string{`If-Match: "4"`}, status: 200, want: `{"deleted":1,"revision":5}`},
			{method: "DELETE", path: "/v1/kv/a", headers: []string{"If-Match: *"}, status: 412, want: "precondition_failed"},
		},
		"prev is the item before": {
			{method: "PUT", path: "/v1/kv/a?prev=true", body: "1", status: 201, want: `{"revision":2,"version":1,"created":true}`},
			{method: "PUT", path: "/v1/kv/a?prev=true", body: "2", status: 200,
				want: `{"revision":3,"version":2,"created":false,"prev":{"key":"a","value":"1","create_revision":2,"mod_revision":2,"version":1,"lease":0}}`},
			{method: "PUT", path: "/v1/kv/a?prev=false", body: "3", status: 200, want: `{"revision":4,"version":3,"created":false}`},
			{method: "DELETE", path: "/v1/kv/a?prev=true", status: 200,
				want: `{"deleted":1,"prev":{"key":"a","value":"3","create_revision":2,"mod_revision":4,"version":3,"lease":0},"revision":5}`},
			{method: "DELETE", path: "/v1/kv/a?prev=true", status: 200, want: `{"deleted":0,"revision":5}`},
		},
		"a counter": {
			{method: "POST", path: "/v1/kv/n?add=5", status: 200, want: `{"value":5,"revision":2}`},
			{method: "POST", path: "/v1/kv/n?add=-7", status: 200, want: `{"value":-2,"revision":3}`},
			{method: "GET", path: "/v1/kv/n", status: 200, want: "-2"},
			{method: "PUT", path: "/v1/kv/n", body: "9223372036854775807", status: 200},
			{method: "POST", path: "/v1/kv/n?add=0", status: 200, want: `{"value":9223372036854775807,"value_text":"9223372036854775807","revision":5}`},
			{method: "POST", path: "/v1/kv/n?add=1", status: 409, want: "overflow"},
			{method: "PUT", path: "/v1/kv/n", body: "text", status: 200},
			{method: "POST", path: "/v1/kv/n?add=1", status: 409, want: "not_a_number"},
			{method: "POST", path: "/v1/kv/n", status: 400, want: "bad_request"},
			{method: "POST", path: "/v1/kv/n?add=1.5", status: 400, want: "bad_request"},
			{method: "POST", path: "/v1/kv/n?add=9223372036854775808", status: 400, want: "bad_request"},
			{method: "POST", path: "/v1/kv/n?add=1", body: "x", status: 400, want: "bad_request"},
			{method: "POST", path: "/v1/kv/n?add=1", headers: []string{"If-Match: *"}, status: 400, want: "bad_request"},
		},
		"a GET that has it already": {
			{method: "PUT", path: "/v1/kv/a", body: "1", status: 201},
			{method: "GET", path: "/v1/kv/a", headers: []string{`If-None-Match: "2"`}, status: 304, wantHeaders: []string{`ETag: "2"`, "Trivet-Revision: 2"}},
			{method: "HEAD", path: "/v1/kv/a", headers: []string{`If-None-Match: "2"`}, status: 304},
			{method: "GET", path: "/v1/kv/a", headers: []string{"If-None-Match: *"}, status: 304},
			{method: "GET", path: "/v1/kv/a", headers: []string{`If-None-Match: "1"`}, status: 200, want: "1"},
			{method: "GET", path: "/v1/kv/a", headers: []string{`If-Match: "2"`}, status: 200, want: "1"},
			{method: "GET", path: "/v1/kv/a", headers: []string{"If-Match: *"}, status: 200, want: "1"},
			{method: "GET", path: "/v1/kv/a", headers: []string{`If-Match: "1"`}, status: 412, want: "precondition_failed"},
			{method: "GET", path: "/v1/kv/b", headers: []string{`If-None-Match: "1"`}, status: 404, want: "key_not_found"},
		},
		"old revisions": {
			{method: "PUT", path: "/v1/kv/a", body: "1", status: 201},
			{method: "PUT", path: "/v1/kv/a", body: "2", status: 200},
			{method: "DELETE", path: "/v1/kv/a", status: 200},
			{method: "GET", path: "/v1/kv/a?revision=1", status: 404, want: "key_not_found", wantHeaders: []string{"Trivet-Revision: 1"}},
			{method: "GET", path: "/v1/kv/a?revision=2", status: 200, want: "1", wantHeaders: []string{"Trivet-Revision: 2", `ETag: "2"`}},
			{method: "GET", path: "/v1/kv/a?revision=3", status: 200, want: "2"},
			{method: "GET", path: "/v1/kv/a?revision=4", status: 404, want: "key_not_found"},
			{method: "GET", path: "/v1/kv/a?revision=5", status: 400, want: "future_revision"},
			{method: "GET", path: "/v1/kv/a?revision=0", status: 400, want: "bad_request"},
			{method: "GET", path: "/v1/kv/a?revision=-1", status: 400, want: "bad_request"},
		},
		"leases that are not there": {
			{method: "PUT", path: "/v1/kv/a?lease=7", body: "1", status: 404, want: "lease_not_found"},
			{method: "PUT", path: "/v1/kv/a?lease=0", body: "1", status: 201},
			{method: "PUT", path: "/v1/kv/a?lease=x", body: "1", status: 400, want: "bad_request"},
			{method: "PUT", path: "/v1/leases/7", status: 404, want: "lease_not_found"},
			{method: "GET", path: "/v1/leases/7", status: 404, want: "lease_not_found"},
			{method: "DELETE", path: "/v1/leases/7", status: 404, want: "lease_not_found"},
			{method: "POST", path: "/v1/txn", body: `{"then":[{"op":"put","key":"a","value":"2"},{"op":"put","key":"b","value":"2","lease":7}]}`, status: 404, want: "lease_not_found"},
			{method: "GET", path: "/v1/kv/a", status: 200, want: "1"},
		},
		"paths that are not there": {
			{method: "GET", path: "/nowhere/", status: 404, want: "not_found"},
		},
	} {
		t.Run(name, func(t *testing.T) { play(t, steps) })
	}
}

// A precondition that fails says what the key's revision is, 0 for a missing key.
func TestPreconditionFailureReportsTheModRevisionOfTheKey(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	p := d.do("PUT", "/v1/kv/a", "1", `If-Match: "7"`).requireProblem(t, trivetpb.Code_PRECONDITION_FAILED)
	require.EqualValues(t, 0, *p.ModRevision)
	d.node.put(t, "a", "1")
	p = d.do("PUT", "/v1/kv/a", "1", `If-Match: "7"`).requireProblem(t, trivetpb.Code_PRECONDITION_FAILED)
	require.EqualValues(t, 2, *p.ModRevision)
	require.Equal(t, "not_applied", p.Outcome)
}

func TestInvalidIfMatchAndIfNoneMatchHeadersAreRejected(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a", "1")
	for _, headers := range [][]string{
		{"If-Match: 2"},
		{`If-Match: "2" "2"`},
		{`If-Match: "2", 3`},
		{`If-Match: "2", *`},
		{`If-Match: "2`},
		{`If-Match: ,`},
		{`If-Match: "x"`},
		{`If-Match: ""`},
		{`If-Match: "0"`},
		{`If-Match: "02"`},
		{`If-Match: "+2"`},
		{`If-Match: "99999999999999999999"`},
		{`If-Match: "2"`, "If-None-Match: *"},
		{`If-None-Match: w/"2"`},
	} {
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			p := d.do(method, "/v1/kv/a", "", headers...).requireProblem(t, trivetpb.Code_BAD_REQUEST)
			require.Contains(t, p.Detail, "Match")
		}
	}
	d.do("PUT", "/v1/kv/a", "", `If-None-Match: "2"`).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("PUT", "/v1/kv/a", "", `If-Match: "2", "3"`).requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("DELETE", "/v1/kv/a", "", "If-None-Match: *").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("DELETE", "/v1/kv?prefix=a", "", "If-Match: *").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	require.Equal(t, "1", d.do("GET", "/v1/kv/a", "").body)
}

// Entity tags come back from caches and proxies in lists, and weak if the response was compressed.
func TestConditionalRequestsAcceptWeakListedAndJSONETags(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a", "1")
	asJSON := "Accept: application/json"
	require.Equal(t, `"2"`, d.do("GET", "/v1/kv/a", "").header.Get("Etag"))
	require.Equal(t, `"2-json"`, d.do("GET", "/v1/kv/a", "", asJSON).header.Get("Etag"))
	for _, row := range []struct {
		status  int
		headers []string
	}{
		{304, []string{`If-None-Match: W/"2"`}},
		{304, []string{`If-None-Match: "x",W/"1" , "2"`}},
		{304, []string{`If-None-Match: "a,b"`, `If-None-Match: "2"`}},
		{304, []string{`If-None-Match: W/"2-json"`, asJSON}},
		{304, []string{`If-None-Match: *`, asJSON}},
		{200, []string{`If-None-Match: "3", "02", "", "2-gzip"`}},
		// The other media type has a different tag.
		{200, []string{`If-None-Match: "2-json"`}},
		{200, []string{`If-None-Match: "2"`, asJSON}},
		{200, []string{`If-Match: "1", "2"`}},
		{200, []string{`If-Match: W/"2-json"`}},
		{412, []string{`If-Match: "1", "3"`}},
	} {
		for _, method := range []string{"GET", "HEAD"} {
			require.Equal(t, row.status, d.do(method, "/v1/kv/a", "", row.headers...).status, "%s %q", method, row.headers)
		}
	}
	// For a write, all tags stand for the revision.
	for i, tag := range []string{`"2"`, `W/"3"`, `"4-json"`, `W/"5-json", "5"`} {
		require.Equal(t, 412, d.do("PUT", "/v1/kv/a", "x", "If-Match: "+strings.ReplaceAll(tag, itoa(i+2), "99")).status)
		require.Equal(t, 200, d.do("PUT", "/v1/kv/a", itoa(i), "If-Match: "+tag).status, tag)
	}
}

// Paths reach the store as they were sent: the client library would not even
// send most of these.
func TestKeysInPathsAreNotCleaned(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for i, row := range []struct{ target, key string }{
		{"/v1/kv/a/b", "a/b"},
		{"/v1/kv//", "/"},
		{"/v1/kv/a//b", "a//b"},
		{"/v1/kv/a/", "a/"},
		{"/v1/kv/.", "."},
		{"/v1/kv/..", ".."},
		{"/v1/kv/../../etc/passwd", "../../etc/passwd"},
		{"/v1/kv/a/./b/../c", "a/./b/../c"},
		{"/v1/kv/a%2Fb%2f", "a/b/"},
		{"/v1/kv/%2e%2E", ".."},
		{"/v1/kv/a%20b+c", "a b+c"},
		{"/v1/kv/%25%32%35", "%25"},
		{"/v1/kv/%00%ff", "\x00\xff"},
		{"/v1/kv/a?timeout=1s", "a"},
		{"/v1/kv/a%3Fb", "a?b"},
		{"/v1/kv/a;b=c&d", "a;b=c&d"},
		{"/v1/kv/caf\xc3\xa9", "café"},
		{"http://other/v1/kv/absolute", "absolute"},
		{"/v1/kv/v1/kv/", "v1/kv/"},
		{"/v1/kv/" + strings.Repeat("%41", store.MaxKeyBytes), strings.Repeat("A", store.MaxKeyBytes)},
	} {
		value := itoa(i)
		r := d.raw("PUT", row.target, value)
		require.Contains(t, []int{200, 201}, r.status, "%s: %s", row.target, r.body)
		it, ok, _ := d.node.data.Get([]byte(row.key))
		require.True(t, ok, "%s did not write %q", row.target, row.key)
		require.Equal(t, value, string(it.Value))
		require.Equal(t, value, d.raw("GET", row.target, "").body)
		require.Equal(t, `"deleted":1`, d.raw("DELETE", row.target, "").body[1:12])
	}
	require.EqualValues(t, 0, d.node.data.Stats().Keys)
}

func TestUnknownPathsAndInvalidKeysAreRejected(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, target := range []string{"/", "//v1/kv/a", "/v1//kv/a", "/v1/%6bv/a", "/v1%2Fkv/a", "/v1/./kv/a", "/v1/kv/../../livez/", "/V1/kv/a", "/v1", "/v1/txn/", "/livez/x", "*"} {
		r := d.raw("OPTIONS", target, "")
		if target == "/" || target == "*" || strings.HasPrefix(target, "/v1/kv/") {
			require.Equal(t, 204, r.status, target)
			continue
		}
		r.requireProblem(t, trivetpb.Code_NOT_FOUND)
	}
	for _, target := range []string{"/v1/kv/", "/v1/kv/" + strings.Repeat("A", store.MaxKeyBytes+1)} {
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			d.raw(method, target, "").requireProblem(t, trivetpb.Code_BAD_KEY)
		}
	}
	d.raw("CONNECT", "other:80", "").requireProblem(t, trivetpb.Code_NOT_FOUND)
}

func TestUnsupportedMethodsGet405WithAnAllowHeader(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, row := range []struct{ method, path, allow string }{
		{"TRACE", "/v1/kv/a", "DELETE, GET, HEAD, OPTIONS, PATCH, POST, PUT"},
		{"PUT", "/v1/kv", "DELETE, GET, HEAD, OPTIONS"},
		{"POST", "/v1/kv", "DELETE, GET, HEAD, OPTIONS"},
		{"GET", "/v1/txn", "OPTIONS, POST"},
		{"HEAD", "/v1/batch", "OPTIONS, POST"},
		{"POST", "/livez", "GET, HEAD, OPTIONS"},
	} {
		r := d.do(row.method, row.path, "")
		require.Equal(t, 405, r.status)
		require.Equal(t, row.allow, r.header.Get("Allow"), "%s %s", row.method, row.path)
	}
}

// OPTIONS lists the allowed methods, and passes as a health check until the member is leaving.
func TestOptionsReportsAllowedMethodsUnlessLeaving(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for target, allow := range map[string]string{
		"/": "OPTIONS", "*": "OPTIONS", "/v1/kv/a": "DELETE, GET, HEAD, OPTIONS, PATCH, POST, PUT", "/readyz": "GET, HEAD, OPTIONS", "/v1/txn?x=1": "OPTIONS, POST",
	} {
		r := d.raw("OPTIONS", target, "")
		require.Equal(t, 204, r.status, target)
		require.Equal(t, allow, r.header.Get("Allow"), target)
	}
	// HAProxy's default health check.
	c := d.dial()
	c.send("OPTIONS / HTTP/1.0\r\n\r\n")
	require.Equal(t, 204, c.receive("OPTIONS").status)
	d.srv.leaving.Store(true)
	for _, target := range []string{"/", "*", "/readyz", "/v1/kv/a"} {
		d.raw("OPTIONS", target, "").requireProblem(t, trivetpb.Code_DRAINING)
	}
}

func TestUnknownRepeatedOrMalformedQueryParametersAreRejected(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, row := range []struct{ method, target, names string }{
		{"GET", "/v1/kv/a?consistancy=stale", "consistancy"},
		{"GET", "/v1/kv/a?prev=true", "prev"},
		{"PUT", "/v1/kv/a?revision=2", "revision"},
		{"DELETE", "/v1/kv/a?lease=1", "lease"},
		{"GET", "/v1/kv/a?revision=2&revision=2", "revision"},
		{"GET", "/v1/kv/a?revision=2&revisio%6e=3", "revision"},
		{"GET", "/v1/kv/a?revision=%zz", "revision"},
		{"GET", "/v1/kv/a?%zz=1", "query"},
		{"GET", "/v1/kv/a?revision=1;timeout=1s", ";"},
		{"PUT", "/v1/kv/a?prev=yes", "prev"},
		{"PUT", "/v1/kv/a?prev", "prev"},
		{"GET", "/v1/kv/a?timeout=0s", "timeout"},
		{"GET", "/v1/kv/a?timeout=0", "timeout"},
		{"GET", "/v1/kv/a?timeout=-1s", "timeout"},
		{"GET", "/v1/kv/a?timeout=5", "timeout"},
		{"GET", "/v1/kv/a?timeout=", "timeout"},
		{"GET", "/v1/kv/a?timeout=61s", "timeout"},
		{"GET", "/v1/kv/a?timeout=9999999h", "timeout"},
		{"GET", "/v1/kv/a?timeout=99999999999999h", "timeout"},
		{"GET", "/livez?verbose=1", "verbose"},
		{"GET", "/readyz?max_lag=0", "max_lag"},
		{"GET", "/readyz?max_lag=many", "max_lag"},
	} {
		p := d.raw(row.method, row.target, "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
		require.Contains(t, p.Detail, row.names, row.target)
		require.Equal(t, "not_applied", p.Outcome)
	}
	require.EqualValues(t, 1, d.node.data.Revision())
	require.Equal(t, 404, d.raw("GET", "/v1/kv/a?timeout=1m&&", "").status)
}

// A counter that JSON readers might round is also returned as text, in every kind of response.
func TestCountersBeyond53BitsAreAlsoReturnedAsText(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, row := range []struct{ delta, value string }{
		{"9007199254740991", `"value":9007199254740991`},
		{"2", `"value":9007199254740993,"value_text":"9007199254740993"`},
		{"-9007199254740993", `"value":0`},
		{"-9007199254740992", `"value":-9007199254740992,"value_text":"-9007199254740992"`},
	} {
		require.Contains(t, d.do("POST", "/v1/kv/n?add="+row.delta, "").body, "{"+row.value+`,"revision"`)
		add := `[{"op":"add","key":"t","delta":` + row.delta + `}]`
		require.Contains(t, d.do("POST", "/v1/txn", `{"then":`+add+`}`).body, row.value+"}")
		add = strings.Replace(add, `"t"`, `"b"`, 1)
		require.Contains(t, d.do("POST", "/v1/batch", `{"ops":`+add+`}`).body, row.value+"}")
	}
}

// Consecutive puts reuse one command, and inherit none of its fields.
func TestPooledPutCommandIsReset(t *testing.T) {
	node := newRecordingNode(nil)
	d := openDoor(t, node.soloNode, Config{})
	long := strings.Repeat("k", 200)
	for range 8 { // a pool need not return what it was given
		d.do("PUT", "/v1/kv/"+long+"?prev=true&ttl=5s", "a longer value", `If-Match: "7"`, "Idempotency-Key: once")
		d.do("PUT", "/v1/kv/a", "short")
		d.do("PUT", "/v1/kv/b", "")
		taken := node.taken()
		require.Len(t, taken, 3)
		require.Equal(t, long, string(taken[0].GetOp().GetPut().GetKey()))
		require.Equal(t, "a longer value", string(taken[0].GetOp().GetPut().GetValue()))
		for i, op := range []*trivetpb.Op{putOp("a", "short"), putOp("b", "")} {
			want := &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}
			require.True(t, proto.Equal(want, taken[i+1]), "%v", taken[i+1])
		}
	}
}

func TestBooleanParametersIgnoreCase(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "k", "v")
	for _, text := range []string{"True", "TRUE", "False", "FALSE"} {
		r := d.do("GET", "/v1/kv?keys_only="+text, "")
		require.Equal(t, http.StatusOK, r.status, r.body)
		require.Equal(t, d.do("GET", "/v1/kv?keys_only="+strings.ToLower(text), "").body, r.body)
	}
	d.do("GET", "/v1/kv?keys_only=None", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
}
