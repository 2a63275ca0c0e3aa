package httpapi

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const halfAMinuteLater = "2030-01-01T00:00:30Z"

// newLevel13Server returns a server at feature level 13, and a function that raises it to the highest.
func newLevel13Server(t *testing.T) (d dataServer, raise func()) {
	d = dataServer{openDoor(t, newSoloNodeAt(13), Config{})}
	d.node.unixMS = testDeadlineMS
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: d.node.WallTime()}, nil
	}
	return d, func() {
		_, err := d.node.apply(nil, &trivetpb.Settings{Level: store.Level})
		require.NoError(t, err)
	}
}

func TestAPutWithTTLAndExpiresAtIsRefusedFromLevel14UnlessItIsARetry(t *testing.T) {
	d, raise := newLevel13Server(t)
	const (
		put = "PUT /v1/kv/k?ttl=1m&expires_at=" + halfAMinuteLater
		op  = `{"op":"put","key":"k","value":"new","ttl":"1m","expires_at":"` + halfAMinuteLater + `"}`
	)
	session := "Trivet-Session: " + itoa(int(openSessionOf(t, d))) + ";seq="
	d.expect(put, "", 201, `"remaining_ms":30000`, "Idempotency-Key: first")
	d.expect(put, "", 200, `"version":2`, session+"1")
	raise()

	d.expect(put, "", 201, `"version":1`, "Idempotency-Key: first")
	d.expect("PUT /v1/kv/k?ttl=1m&ttl_ends_at="+halfAMinuteLater, "", 201, `"version":1`, "Idempotency-Key: first")
	d.expect(put, "", 200, `"version":2`, session+"1")
	for _, identity := range [][]string{nil, {"Idempotency-Key: second"}, {session + "2"}} {
		d.expect(put, "new", 400, "not_applied…both ttl and expires_at…ttl_ends_at", identity...)
	}
	d.expect("POST /v1/txn", `{"else":[{"op":"txn","then":[`+op+`]}]}`, 400, "both ttl and expires_at")
	d.expect("POST /v1/batch", `{"ops":[`+op+`,{"op":"put","key":"other","value":""}]}`, 200, `both ttl and expires_at…"created":true`)
	require.Empty(t, d.do("GET", "/v1/kv/k", "").body)
}

func openSessionOf(t *testing.T, d dataServer) uint64 {
	open := &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: &trivetpb.SessionOpen{TtlMs: 60_000}}}
	results, err := d.node.Propose(t.Context(), []*trivetpb.Command{open})
	require.NoError(t, err)
	return results[0].GetSession().GetSession()
}

func TestTTLEndsAtShortensTheFirstPeriodAtEveryLevel(t *testing.T) {
	d, raise := newLevel13Server(t)
	for range 2 {
		d.expect("PUT /v1/kv/k?ttl=1m&ttl_ends_at="+halfAMinuteLater, "", 201, `"remaining_ms":30000`)
		d.expect("POST /v1/kv/k?touch=true", "", 200, `"remaining_ms":60000`)
		d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"k","value":"","ttl":"1m","ttl_ends_at":"`+halfAMinuteLater+`"}]}`, 200, `"remaining_ms":30000`)
		d.do("DELETE", "/v1/kv/k", "")
		raise()
	}
	for target, want := range map[string]string{
		"k?prev=true":                             "needs a ttl",
		"k?ttl=1m&ttl_pauses=true":                "ttl_pauses",
		"k?ttl=1m&expires_at=" + halfAMinuteLater: "expires_at",
		"queues/q/data/1?ttl=1m":                  "but not both",
	} {
		d.expect("PUT /v1/kv/"+target+"&ttl_ends_at="+halfAMinuteLater, "", 400, want)
	}
}

func TestAShortTTLIsRoundedUpOnlyBelowLevel14AndItsRetryMatches(t *testing.T) {
	d, raise := newLevel13Server(t)
	const add = "POST /v1/kv/n?add=1&ttl=100ms"
	d.expect(add, "", 200, `"value":1…"remaining_ms":1000`, "Idempotency-Key: a")
	d.expect("PUT /v1/kv/k?ttl=100ms", "", 201, `"remaining_ms":1000`)
	// A member of release 0.11 fingerprints the rounded TTL.
	d.expect("POST /v1/kv/n?add=1&ttl=1s", "", 200, `"value":1`, "Idempotency-Key: a")
	raise()
	d.expect(add, "", 200, `"value":1`, "Idempotency-Key: a")
	d.expect("PUT /v1/kv/k?ttl=100ms", "", 200, "")
	require.Equal(t, "100", d.do("GET", "/v1/kv/k", "").header.Get("Trivet-Remaining"))
}
