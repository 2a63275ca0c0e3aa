package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

const (
	traceID   = "0af7651916cd43dd8448eb211c80319c"
	traced    = "Traceparent: 00-" + traceID + "-b7ad6b7169203331-01"
	notTraced = "Traceparent: 00-" + traceID + "-b7ad6b7169203331-00"
)

type spanQueue chan Span

func (q spanQueue) Add(s Span) { q <- s }

func TestTracedRequestsProduceSpansAndExemplars(t *testing.T) {
	spans := make(spanQueue, 10)
	d := openDoor(t, newSoloNode(), Config{Spans: spans})
	d.do("GET", "/v1/kv/a", "", notTraced)
	d.do("GET", "/v1/kv/a", "")
	d.do("GET", "/v1/kv/a", "", traced)
	s := <-spans
	require.Equal(t, []any{traceID, "b7ad6b7169203331", "GET", "/v1/kv/{key}", 404}, []any{s.TraceID, s.ParentID, s.Method, s.Route, s.Status})
	require.False(t, s.End.Before(s.Start))
	require.Empty(t, spans, "the other two are not recorded")

	page := d.do("GET", "/metrics?exemplars=true", "").body
	require.Contains(t, page, `# {trace_id="`+traceID+`"}`)
	require.True(t, strings.HasSuffix(page, "# EOF\n"))
	require.NotContains(t, d.do("GET", "/metrics", "").body, traceID, "the older format has no place for it")
}

func TestTraceparentHeaderParsing(t *testing.T) {
	const parentID = "b7ad6b7169203331"
	for value, sampled := range map[string]bool{
		"00-" + traceID + "-" + parentID + "-01":      true,
		"00-" + traceID + "-" + parentID + "-02":      false,
		"01-" + traceID + "-" + parentID + "-0f-more": true,
	} {
		s := parentSpan(map[string][]string{"Traceparent": {value}})
		require.Equal(t, []any{traceID, parentID, sampled}, []any{s.TraceID().String(), s.SpanID().String(), s.IsSampled()}, value)
	}
	for _, values := range [][]string{
		{"00-" + traceID + "-" + parentID + "-01-more"},
		{"ff-" + traceID + "-" + parentID + "-01"},
		{"00-" + traceID + "-0000000000000000-01"},
		{"00-" + strings.ToUpper(traceID) + "-" + parentID + "-01"},
		{"00-" + traceID + "-" + parentID + "-0"},
		{""},
		{"00-" + traceID + "-" + parentID + "-01", "x"},
	} {
		require.Zero(t, parentSpan(map[string][]string{"Traceparent": values}), values)
	}
}

func TestSlowRequestsAreLogged(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{SlowRequest: time.Nanosecond})
	d.do("PUT", "/v1/kv/secret-key", "secret value", traced)
	d.do("PUT", "/v1/kv/secret-key", "secret value")
	d.do("POST", "/v1/locks/l", "")
	d.do("GET", "/v1/kv/secret-key?wait_revision=0", "")
	d.do("GET", "/v1/log", "")
	d.shutDown()
	log := d.log
	require.Contains(t, log.String(), `msg="slow request" method=PUT route=/v1/kv/{key} status=201`)
	require.Contains(t, log.String(), "trace="+traceID)
	require.NotContains(t, log.String(), "secret")
	require.NotContains(t, log.String(), "locks", "its caller may want it to wait")
	require.NotContains(t, log.String(), "method=GET")
}

func TestSlowRequestsDoNotFloodTheLog(t *testing.T) {
	var l slowLog
	at := time.Unix(1, 0)
	_, ok := l.allow(at)
	require.True(t, ok)
	for range 5 {
		_, ok = l.allow(at.Add(slowLogPause - 1))
		require.False(t, ok)
	}
	left, ok := l.allow(at.Add(slowLogPause))
	require.True(t, ok)
	require.EqualValues(t, 5, left)
}

func TestTheRecordOfASlowRequestNamesItsTokenAndItsWork(t *testing.T) {
	for _, c := range []struct{ path, body, want string }{
		{"/v1/kv/secret?add=1", "", `name=shop ops=add`},
		{"/v1/indexes/price/query", `{"equal":["secret"]}`, `name=shop index=price`},
		{"/v1/queues/mail/jobs", `{"json":"secret"}`, `name=shop ops=enqueue queue=mail`},
		{"/v1/txn", `{"then":[{"op":"get","key":"secret"}]}`, `name=shop ops="get txn"`},
		{
			"/v1/batch", `{"ops":[{"op":"get","key":"secret"},{"op":"get","key":"secret"},{"op":"query","index":"price","query":{}},
				{"op":"txn","then":[{"op":"enqueue","queue":"mail","json":"secret"}]}]}`,
			`name=shop ops="get:2 enqueue query txn" index=price queue=mail`,
		},
	} {
		node := newSoloNode()
		token := node.withToken(t, 0, &trivetpb.APIToken{Name: "shop", Admin: true})
		d := openDoor(t, node, Config{SlowRequest: time.Nanosecond})
		d.do("POST", c.path, c.body, token)
		d.shutDown()
		require.Contains(t, d.log.String(), c.want+"\n")
		require.NotContains(t, d.log.String(), "secret")
	}
}
