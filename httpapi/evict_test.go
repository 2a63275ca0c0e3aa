package httpapi

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResponsesShowTheMarkAndTheEviction(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	require.Equal(t, 200, d.do("PUT", "/v1/quotas?prefix=c/", `{"limit_bytes":300}`, "Content-Type: application/json").status)
	w := d.watch("prefix=c/")
	w.next()
	require.Equal(t, 201, d.do("PUT", "/v1/kv/c/a?evictable=true", "1").status)
	require.Contains(t, w.next().line, `"evictable":true`)
	require.Equal(t, "true", d.do("GET", "/v1/kv/c/a", "").header.Get("Trivet-Evictable"))
	require.Contains(t, d.do("GET", "/v1/kv/c/a", "", "Accept: application/json").body, `"evictable":true`)
	require.Contains(t, d.do("GET", "/v1/kv?prefix=c/", "").body, `"evictable":true`)
	require.Contains(t, d.do("POST", "/v1/batch", `{"ops":[{"op":"get","key":"c/a"}]}`, "Content-Type: application/json").body, `"evictable":true`)
	require.Contains(t, d.do("GET", "/v1/quotas", "").body, `"evictable_bytes":132`)
	require.Contains(t, d.do("GET", "/v1/status", "").body, `"evictable_bytes":132`)

	txn := `{"then":[{"op":"put","key":"c/b","value":"","evictable":true},{"op":"put","key":"c/c","value":""}]}`
	require.Equal(t, 200, d.do("POST", "/v1/txn", txn, "Content-Type: application/json").status)
	frame := w.next()
	require.Equal(t, 1, strings.Count(frame.line, `"evictable"`))
	require.Equal(t, []string{"c/a", "evicted"}, []string{frame.Events[2].Key, frame.Events[2].Reason})
	require.Empty(t, d.do("GET", "/v1/kv/c/c", "").header.Values("Trivet-Evictable"))
	require.Contains(t, d.do("GET", "/metrics", "").body, "\ntrivet_evictions_total 1\n")
}

func TestAPutCanMarkAKeyWithoutSendingItsValue(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	mark := func(fields string) int {
		return d.do("POST", "/v1/txn", `{"then":[{"op":"put","key":"a","evictable":true,`+fields+`}]}`, "Content-Type: application/json").status
	}
	require.Equal(t, 404, mark(`"keep_value":true`))
	d.do("PUT", "/v1/kv/a", "kept")
	require.Equal(t, []int{400, 400, 200}, []int{mark(`"keep_value":false`), mark(`"keep_value":true,"value":""`), mark(`"keep_value":true`)})
	got := d.do("GET", "/v1/kv/a", "")
	require.Equal(t, []string{"kept", "true"}, []string{got.body, got.header.Get("Trivet-Evictable")})
}

func TestEveryKindOfGetIsReportedAndNoListing(t *testing.T) {
	n := newSoloNode()
	d, json := openDoor(t, n, Config{}), "Content-Type: application/json"
	require.Equal(t, 200, d.do("PUT", "/v1/quotas?prefix=c/", `{"limit_bytes":1000}`, json).status)
	for _, key := range []string{"get", "batch", "mixed", "txn", "listed", "newest"} {
		require.Equal(t, 201, d.do("PUT", "/v1/kv/c/"+key+"?evictable=true", "1").status)
	}
	require.Nil(t, n.Store().NextReadReport())
	d.do("GET", "/v1/kv/c/get", "")
	d.do("POST", "/v1/batch", `{"ops":[{"op":"get","key":"c/batch"}]}`, json)
	d.do("POST", "/v1/batch", `{"ops":[{"op":"get","key":"c/mixed"},{"op":"range","prefix":"c/"}]}`, json)
	d.do("POST", "/v1/txn", `{"then":[{"op":"get","key":"c/txn"}]}`, json)
	d.do("GET", "/v1/kv?prefix=c/", "")
	require.Equal(t, "c/batch c/get c/mixed c/txn", string(bytes.Join(n.Store().NextReadReport().GetReadReport().GetKeys(), []byte(" "))))
}
