package encode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// A caller can send back any TTL that a response contains.
func FuzzDurationRoundTrip(f *testing.F) {
	for _, ms := range []uint64{store.MinTTLMS, 1001, 1500, 90_000_000, store.MaxTTLMS} {
		f.Add(ms)
	}
	f.Fuzz(func(t *testing.T, ms uint64) {
		ms = min(max(ms, store.MinTTLMS), store.MaxTTLMS)
		grant, p := request.LeaseGrant(func(int) ([]byte, *trivetpb.Problem) {
			return append(AppendDuration(nil, `{"ttl":`, ms), '}'), nil
		})
		require.Nil(t, p)
		require.Equal(t, ms, grant.TtlMs)
	})
}
