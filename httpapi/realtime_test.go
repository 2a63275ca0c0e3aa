package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/raftnode"
)

func TestResponsesReportTheEarlierDeadlineOfATTL(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.unixMS = testDeadlineMS
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: d.node.WallTime()}, nil
	}
	d.expect("PUT /v1/kv/real?ttl=1m", "", 201, `"remaining_ms":60000`)
	d.expect("PUT /v1/kv/limited?ttl=1m&ttl_ends_at=2030-01-01T00:00:30Z", "", 201, `"remaining_ms":30000`)
	d.expect("POST /v1/txn", `{"then":[{"op":"put","key":"pausing","value":"","ttl":"1m","ttl_pauses":true}]}`, 200, `"remaining_ms":60000`)

	d.node.unixMS += 20_000 // an outage
	for key, want := range map[string]string{"real": "40000", "limited": "10000", "pausing": "60000"} {
		require.Equal(t, want, d.do("GET", "/v1/kv/"+key, "").header.Get("Trivet-Remaining"), key)
	}
	d.expect("GET /v1/leases", "", 200, `"ttl":"1m0s","remaining":"40s","deadline":"2030-01-01T00:01:00Z"…"ttl":"1m0s","remaining":"1m0s","key_count"`)
	lines := d.do("GET", "/v1/kv?prefix=&expiry=true", "", "Accept: application/x-ndjson").body
	require.Contains(t, lines, `"expires_at":"2030-01-01T00:00:30Z","deadline":"2030-01-01T00:00:30Z","ttl":"1m0s"`)
	require.Contains(t, lines, `"expires_at":"2030-01-01T00:01:20Z","ttl":"1m0s"`)
	d.expect("POST /v1/kv/limited?touch=true", "", 200, `"remaining_ms":60000`)
	require.Equal(t, "60000", d.do("GET", "/v1/kv/limited", "").header.Get("Trivet-Remaining"))
}

// While a voter is down, the majority's time is that of the slower clock.
func TestASlowClockDoesNotShortenTheTTLsOfAnExport(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.unixMS, d.node.slowMS = testDeadlineMS, 3_600_000
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: d.node.WallTime()}, nil
	}
	d.expect("PUT /v1/kv/real?ttl=1m", "", 201, "")
	d.expect("PUT /v1/kv/pausing?ttl=1m&ttl_pauses=true", "", 201, "")
	lines := d.do("GET", "/v1/kv?prefix=&expiry=true", "", "Accept: application/x-ndjson").body
	require.Equal(t, 2, strings.Count(lines, `"expires_at":"2030-01-01T00:01:00Z"`), lines)
}

func TestAReadWaitsForTheClocksOnlyIfItsKeyMayHaveExpired(t *testing.T) {
	d := newDataServer(t, Config{})
	d.node.unixMS = testDeadlineMS
	d.expect("PUT /v1/kv/short?ttl=1m", "", 201, "")
	d.expect("PUT /v1/kv/long?ttl=1h", "", 201, "")
	d.node.unixMS += 120_000
	rounds := 0
	d.node.onRead = func(_ context.Context, o raftnode.ReadOptions) (raftnode.Proof, error) {
		proof := raftnode.Proof{Consistency: o.Consistency, Proven: true, Time: d.node.WallTime()}
		if rounds++; rounds <= 3 {
			proof.Time.MajorityMS = 0
		}
		return proof, nil
	}
	require.Equal(t, 200, d.do("GET", "/v1/kv/long", "").status)
	require.Equal(t, 1, rounds)
	require.Equal(t, 404, d.do("GET", "/v1/kv/short", "").status)
}
