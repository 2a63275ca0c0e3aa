package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/h1"
)

func TestKeyPathIsPercentEncoded(t *testing.T) {
	for key, want := range map[string]string{
		"a":         "/v1/kv/a",
		"carts/7":   "/v1/kv/carts/7",
		"a.b/c..d":  "/v1/kv/a.b/c..d",
		"/a":        "/v1/kv/%2Fa",
		"a/":        "/v1/kv/a%2F",
		"a//b/c":    "/v1/kv/a%2F%2Fb%2Fc",
		"a/../b":    "/v1/kv/a%2F..%2Fb",
		"..":        "/v1/kv/%2E%2E",
		".":         "/v1/kv/%2E",
		"%2F":       "/v1/kv/%252F",
		"a b+c?#&":  "/v1/kv/a%20b%2Bc%3F%23%26",
		"ü\xff\x00": "/v1/kv/%C3%BC%FF%00",
	} {
		require.Equal(t, want, keyPath(key))
		c := &Client{}
		n := &node{Base: &url.URL{Scheme: "http", Host: "h", Path: "/a b", RawPath: "/a%20b"}}
		req := c.httpRequest(t.Context(), n, &request{method: "GET", path: keyPath(key)}, h1.NewBody(nil), time.Second)
		require.Equal(t, "/a%20b"+want+"?timeout=900ms", req.URL.RequestURI())
		require.Equal(t, "/a b"+kvPrefix+key, req.URL.Path)
		require.Nil(t, req.GetBody)
	}
}

func TestReadOptionsBecomeQueryParameters(t *testing.T) {
	for _, tt := range []struct {
		name    string
		options []GetOption
		want    string
	}{
		{"default", nil, ""},
		{"linearizable", []GetOption{Linearizable()}, ""},
		{"any state", []GetOption{AnyState()}, "consistency=stale"},
		{"stale", []GetOption{Stale()}, "consistency=session&min_revision=1"},
		{"bounded", []GetOption{MaxStaleness(200 * time.Millisecond)}, "consistency=bounded&max_staleness=200ms"},
		{"session", []GetOption{MinRevision(7)}, "consistency=session&min_revision=7"},
		{"session from nothing", []GetOption{MinRevision(0)}, "consistency=session&min_revision=1"},
		{"bounded and session", []GetOption{MinRevision(7), MaxStaleness(time.Second)}, "consistency=bounded&max_staleness=1s&min_revision=7"},
		{"linearizable and session", []GetOption{Linearizable(), MinRevision(7)}, "min_revision=7"},
		{"at", []GetOption{AtRevision(3), Stale()}, "revision=3&consistency=session&min_revision=1"},
		{"the later one counts", []GetOption{AtRevision(3), AtRevision(4)}, "revision=4"},
		{"stale and session", []GetOption{Stale(), MinRevision(7)}, "consistency=session&min_revision=7"},
		{"any state and session", []GetOption{AnyState(), MinRevision(7)}, "refused"},
		{"any state and stale", []GetOption{AnyState(), Stale()}, "refused"},
		{"any state and linearizable", []GetOption{AnyState(), Linearizable()}, "refused"},
		{"stale and bounded", []GetOption{Stale(), MaxStaleness(1)}, "refused"},
		{"linearizable and stale", []GetOption{Linearizable(), Stale()}, "refused"},
		{"linearizable and bounded", []GetOption{Linearizable(), MaxStaleness(1)}, "refused"},
		{"bounded by nothing", []GetOption{MaxStaleness(0)}, "refused"},
		{"at nothing", []GetOption{AtRevision(0)}, "refused"},
	} {
		var p params
		var q queryOf
		for _, o := range tt.options {
			o.toGet(&p)
		}
		if e := p.addRead("get", 0, &q); tt.want == "refused" {
			require.NotNil(t, e, tt.name)
			require.ErrorIs(t, e, ErrBadRequest)
		} else {
			require.Nil(t, e, tt.name)
			require.Equal(t, tt.want, q.String(), tt.name)
		}
	}
}

func TestWritePreconditionsBecomeHTTPHeaders(t *testing.T) {
	for _, tt := range []struct {
		option PutOption
		want   http.Header
	}{
		{IfRevision(7), http.Header{"If-Match": {`"7"`}}},
		{IfRevision(0), http.Header{"If-None-Match": {"*"}}},
		{IfAbsent(), http.Header{"If-None-Match": {"*"}}},
		{IfExists(), http.Header{"If-Match": {"*"}}},
		{WithPrev(), http.Header{}},
	} {
		p, h := params{}, http.Header{}
		tt.option.toPut(&p)
		p.condition.addTo(h)
		require.Equal(t, tt.want, h)
	}
}

func TestKeyRangesBecomeQueryParameters(t *testing.T) {
	for _, tt := range []struct {
		keys KeyRange
		want string
	}{
		{Prefix("a b/"), "prefix=a+b%2F"},
		{Prefix(""), "prefix="},
		{Prefix("\xff"), "prefix64=%2Fw%3D%3D"},
		{Between("a", "b\xff"), "start=a&end64=Yv8%3D"},
		{Between("", "b"), "start=&end=b"},
		{From("a"), "start=a"},
		{All(), ""},
	} {
		var q queryOf
		tt.keys.addTo(&q)
		require.Equal(t, tt.want, q.String())
	}
}

// Endpoints in the forms in which people write them, alone or in a list.
func TestEndpointParsingAcceptsCommonForms(t *testing.T) {
	for text, want := range map[string]string{
		"http://127.0.0.1:7071": "http://127.0.0.1:7071", " http://h:1/ ": "http://h:1", "127.0.0.1:7071": "http://127.0.0.1:7071",
		"[::1]:7071": "http://[::1]:7071", "localhost": "http://localhost:7071", "HTTP://N1:80": "http://n1:80", "https://h": "https://h",
		"http://h:1/v1": "http://h:1", "http://h:1/v1/": "http://h:1", "h:1/trivet/v1": "http://h:1/trivet", "http://h/v1x": "http://h/v1x",
	} {
		got, err := ParseEndpoint(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got)
	}
	for _, list := range [][]string{strings.Split("a:1, b:2,", ","), {"a:1, b:2,"}, {"a:1", " b:2 ,"}} {
		_, endpoints, err := Config{Endpoints: list}.withDefaults()
		require.NoError(t, err)
		require.Len(t, endpoints, 2)
	}
}

func TestOpenRejectsAnInvalidConfig(t *testing.T) {
	for _, tt := range []struct {
		cfg  Config
		want string
	}{
		{Config{Endpoints: []string{"http://a b"}}, "need a URL such as"},
		{Config{Endpoints: []string{"ftp://h"}}, "need a URL"},
		{Config{Endpoints: []string{"http://"}}, "missing host"},
		{Config{Endpoints: []string{"http://u:p@h"}}, "use Token"},
		{Config{Endpoints: []string{"http://h?x=1"}}, "query"},
		{Config{Endpoints: []string{"http://h", "http://H/"}}, "duplicate endpoint"},
		{Config{Endpoints: []string{""}}, "missing host; use a URL"},
		{Config{Endpoints: []string{" ,", ""}}, "missing host; use a URL"},
		{Config{Token: "s3cret\r\nX: y"}, "visible ASCII"},
		{Config{Timeout: -1}, "Timeout is negative"},
		{Config{MaxResponseBytes: -1}, "MaxResponseBytes is negative"},
		{Config{Transport: http.DefaultTransport, MaxConnsPerNode: 1}, "mutually exclusive"},
		{Config{Transport: http.DefaultTransport, DialContext: new(net.Dialer).DialContext}, "mutually exclusive"},
	} {
		_, err := Open(t.Context(), tt.cfg)
		require.ErrorContains(t, err, tt.want)
		require.NotContains(t, err.Error(), "s3cret")
	}
	c, err := Open(t.Context(), Config{})
	require.NoError(t, err)
	require.NoError(t, c.Close())
}

func TestAdvertisedAddressBecomesAURLWithoutDowngradingTLS(t *testing.T) {
	for _, tt := range []struct{ asked, api, want string }{
		{"http://h:1", "10.0.0.2:7071", "http://10.0.0.2:7071"},
		{"https://h", "10.0.0.2:7071", "https://10.0.0.2:7071"},
		{"http://h:1/behind/proxy", "http://10.0.0.2:7071/", "http://10.0.0.2:7071"},
		{"http://h", "https://n2", "https://n2"},
		{"https://h", "http://n2", ""}, // the token would be sent unencrypted
		{"http://h", "", ""},
		{"http://h", "unix:///x", ""},
		{"http://h", "http://[::1]:7071", "http://[::1]:7071"},
	} {
		asked, err := parseEndpoint(tt.asked)
		require.NoError(t, err)
		got := ""
		if u := memberURL(asked, tt.api); u != nil {
			got = u.String()
		}
		require.Equal(t, tt.want, got, "%+v", tt)
	}
}

func TestErrorMessagesNameTheCallCodeAndOutcome(t *testing.T) {
	e := &Error{op: `put "k"`, Code: "precondition_failed", ModRevision: 7, Outcome: NotApplied, Node: "n2"}
	require.EqualError(t, e, `trivet: put "k": precondition_failed: the key is at revision 7 (node n2)`)
	require.EqualError(t, &Error{Code: "timeout"}, `trivet: timeout (outcome unknown)`)
	require.ErrorIs(t, &Error{}, ErrUnknown)
	require.Equal(t, "not_applied", NotApplied.String())
	require.Equal(t, "unknown", Unknown.String())
}

// A write that was never sent is certainly not applied, even if the outcome of an earlier step,
// such as opening a session, is unknown.
func TestErrorDoesNotInheritErrUnknownFromAWrappedAttempt(t *testing.T) {
	cut := errors.New("the connection was cut")
	attempt := &Error{Code: "no_leader", Outcome: Unknown, causes: []error{cut}}
	err := (&request{op: "put", write: true}).contextError(context.DeadlineExceeded, &attemptLog{attempts: 1, last: attempt})
	require.NotErrorIs(t, err, ErrUnknown)
	for _, kind := range []error{ErrNoLeader, ErrUnavailable, context.DeadlineExceeded, cut} {
		require.ErrorIs(t, err, kind)
	}
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, NotApplied, e.Outcome)
}

// The error of an unsent write does not claim that it got no response.
func TestTimeoutErrorSaysThatAWriteWasWaitingForASessionToOpen(t *testing.T) {
	late := func(op string) *attemptLog {
		return &attemptLog{attempts: 1, last: &Error{op: op, Code: "unavailable", causes: []error{context.DeadlineExceeded}}}
	}
	r := &request{op: "put", write: true}
	require.EqualError(t, r.contextError(context.DeadlineExceeded, late(openSessionOp)),
		"trivet: put: timeout: deadline exceeded; still waiting for a session to open")
	require.EqualError(t, r.contextError(context.DeadlineExceeded, late("batch")),
		"trivet: put: timeout: deadline exceeded; no response to attempt 1")
}

// Two clocks that are each wrong by a ten-thousandth, in opposite directions, stay within the
// margin of every ttl.
func TestTTLMarginCoversClockDrift(t *testing.T) {
	for _, ttl := range []time.Duration{minTTL, 10 * time.Second, time.Minute, time.Hour, 3 * time.Hour, maxTTL} {
		require.Greater(t, margin(ttl), 2*ttl/10_000, ttl)
		require.LessOrEqual(t, margin(ttl), ttl/10, ttl)
	}
	require.Equal(t, time.Second, margin(10*time.Second))
}
