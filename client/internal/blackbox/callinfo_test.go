package blackbox

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

func TestOnCallAndTransportSeeTheCallersContext(t *testing.T) {
	type traceKey struct{}
	for op, opts := range map[string][]client.PutOption{"put": nil, "PUT /v1/kv": {client.WithIdempotencyKey("once")}} {
		synctest.Test(t, func(t *testing.T) {
			s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
				if nth == 1 || r.Context().Value(traceKey{}) == nil {
					return refusal(r, 503, "no_leader", "")
				}
				return done(r)
			}}
			var calls []client.CallInfo
			c := open(t, client.Config{Transport: s, DisableDiscovery: true, OnCall: func(ctx context.Context, call client.CallInfo) {
				require.NotNil(t, ctx.Value(traceKey{}))
				calls = append(calls, call)
			}})
			ctx, cancel := context.WithCancel(context.WithValue(t.Context(), traceKey{}, true))
			_, err := c.Put(ctx, "a/b", nil, opts...)
			cancel()
			require.NoError(t, err)
			require.Equal(t, []client.CallInfo{{Op: op, Description: `put "a/b"`, Start: time.Now(), FailedAttempts: 1}}, calls)
			_, _ = c.Put(ctx, "a/b", nil, opts...)
			require.ErrorIs(t, calls[1].Err, context.Canceled)
		})
	}
}

func TestOnCallNamesTheIndex(t *testing.T) {
	var calls [][2]string
	s := transportFunc(func(r *http.Request) (*http.Response, error) { return refusal(r, 400, "bad_request", "") })
	c := open(t, client.Config{Transport: s, DisableDiscovery: true, OnCall: func(_ context.Context, call client.CallInfo) {
		calls = append(calls, [2]string{call.Op, call.Index})
	}})
	_, _ = c.QueryPage(t.Context(), "by-price", client.Query{})
	_, _ = c.Index(t.Context(), "by-name")
	_, _ = c.Get(t.Context(), "v1/indexes/key")
	require.Equal(t, [][2]string{{"query", "by-price"}, {"GET /v1/indexes", "by-name"}, {"get", ""}}, calls)
}
