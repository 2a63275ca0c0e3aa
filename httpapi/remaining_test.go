package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestResponsesReportAKeysRemainingTTL(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.do("POST", "/v1/kv/n?add=1&ttl=60s", "")
	d.do("PUT", "/v1/kv/doc?ttl=60s", `{"n":1}`)
	d.node.put(t, "forever", "1")
	lease := d.grant("30s")
	d.node.advance(t, 10*time.Second)
	const once = "Idempotency-Key: a"
	for _, c := range []struct {
		request, body, schema string
		ms                    int // 0 if the key does not expire
	}{
		{"POST /v1/kv/n?add=1&ttl=60s", "", "AddResult", 50_000},
		{"POST /v1/kv/n?add=1&max=1", "", "Problem", 50_000},
		{"PATCH /v1/kv/doc", `{"a":1}`, "PatchResult", 50_000},
		{"PUT /v1/kv/n?keep_lease=true", "5", "PutResult", 50_000},
		{"PUT /v1/kv/new?ttl=5s", "", "PutResult", 5_000},
		{"POST /v1/kv/new?touch=true&ttl=7s", "", "AddResult", 7_000},
		{fmt.Sprint("PUT /v1/kv/leased?lease=", lease), "", "PutResult", 20_000},
		{"POST /v1/txn", `{"then":[{"op":"get","key":"n"}]}`, "TxnResult", 50_000},
		{"POST /v1/txn", `{"then":[{"op":"txn","then":[{"op":"add","key":"n","delta":1}]}]}`, "TxnResult", 50_000},
		{"POST /v1/txn", `{"then":[{"op":"add","key":"n","delta":1,"max":1}]}`, "Problem", 50_000},
		{"POST /v1/batch", `{"ops":[{"op":"get","key":"n"}]}`, "BatchResult", 50_000},
		{"POST /v1/batch", `{"ops":[{"op":"put","key":"b","value":"","ttl":"3s"}]}`, "BatchResult", 3_000},
		{"POST /v1/batch", `{"ops":[{"op":"patch","key":"doc","add":[{"field":"/n","delta":1,"max":1}]}]}`, "BatchResult", 50_000},
		{"POST /v1/kv/forever?add=1", "", "AddResult", 0},
		{"POST /v1/kv/forever?add=1&max=1", "", "Problem", 0},
		{"PUT /v1/kv/reset", "0", "PutResult", 0},
		{"POST /v1/kv/reset?add=1&ttl=60s", "", "AddResult", 60_000},
		{"PUT /v1/kv/new", "", "PutResult", 0},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		r := d.do(method, target, c.body)
		if c.ms == 0 {
			require.NotContains(t, r.body, "remaining", c.request)
		} else {
			require.Regexp(t, fmt.Sprintf(`"remaining_ms":%d\D`, c.ms), r.body, "%s %s", c.request, c.body)
		}
		var v any
		require.NoError(t, json.Unmarshal([]byte(r.body), &v))
		require.NoError(t, openAPIRoot(t).at("components", "schemas", c.schema).validate(v), c.request)
	}

	header := func(target string, headers ...string) string {
		return d.do("GET", "/v1/kv/"+target, "", headers...).header.Get("Trivet-Remaining")
	}
	current := d.do("GET", "/v1/kv/n", "").header
	require.Equal(t, "50000", header("n"))
	require.Equal(t, "50000", header("n", "If-None-Match: "+current.Get("Etag")))
	require.Empty(t, header("n?revision="+current.Get("Trivet-Revision")))
	require.Empty(t, header("forever"))
	var dated struct {
		MS float64 `json:"remaining_ms"`
	}
	d.do("PUT", "/v1/kv/dated?expires_at="+time.Now().Add(48*time.Hour).UTC().Format(time.RFC3339), "").loosely(t, &dated)
	require.InDelta(t, 48, dated.MS/3.6e6, 1)

	d.do("POST", "/v1/kv/n?add=1&max=1", "", once)
	d.node.advance(t, 10*time.Second)
	require.Contains(t, d.do("POST", "/v1/kv/n?add=1&max=1", "", once).body, `"remaining_ms":40000`, "a replay has the current time")
	add := &trivetpb.Op{Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte("n"), Delta: 1, Max: new(int64(1))}}}
	require.EqualValues(t, 40_000, d.protoBatch([]*trivetpb.Op{add}).Results[0].Problem.RemainingMs)
}
