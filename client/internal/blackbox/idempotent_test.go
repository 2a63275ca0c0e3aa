package blackbox

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
)

// A write with an idempotency key is retried after any fault, unless the request itself is the cause.
func TestWriteWithAnIdempotencyKeyFailsOverAfterAFaultyResponse(t *testing.T) {
	good := startFaulty(t, func(string, string) string {
		return raw("200 OK", jsonHead+"\r\nTrivet-Replayed: true", putBody)
	})
	for _, tt := range faults {
		bad := startFaulty(t, func(string, string) string { return tt.raw })
		c := open(t, client.Config{Endpoints: []string{bad.url, good.url}, DisableDiscovery: true})
		own := tt.kind == nil || errors.Is(tt.kind, client.ErrSessionExpired) || errors.Is(tt.kind, client.ErrConflict) || errors.Is(tt.kind, client.ErrDenied) || errors.Is(tt.kind, client.ErrQuota)
		for range 2 { // so that each node is the first one asked once
			before := good.count("PUT")
			put, err := c.Put(t.Context(), "k", []byte("v"), client.WithIdempotencyKey("key"))
			if own && err != nil {
				requireError(t, err, tt.outcome)
				require.Equal(t, before, good.count("PUT"), tt.name)
				continue
			}
			require.NoError(t, err, tt.name)
			require.Equal(t, client.PutResult{Revision: 7, Version: 1, Created: true, Replayed: true}, put, tt.name)
		}
	}
}

// After an attempt with an unknown outcome, only a cached result settles the write.
func TestOutcomeStaysUnknownUnlessARetryGetsADefinitiveResult(t *testing.T) {
	for _, tt := range []struct {
		status  int
		code    string
		outcome client.Outcome
		kind    error
	}{
		{412, "precondition_failed", client.NotApplied, client.ErrConflict},
		{412, "guard_failed", client.NotApplied, client.ErrGuardFailed},
		{404, "lease_not_found", client.NotApplied, client.ErrLeaseNotFound},
		{422, "idempotency_key_reused", client.NotApplied, client.ErrIdempotencyKeyReused},
		{503, "no_leader", client.Unknown, client.ErrNoLeader},
		{429, "overloaded", client.Unknown, client.ErrOverloaded},
		{507, "quota_exceeded", client.Unknown, client.ErrQuota},
		{403, "permission_denied", client.Unknown, client.ErrDenied},
		{400, "bad_request", client.Unknown, client.ErrBadRequest},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
				require.Equal(t, []string{"the-key"}, r.Header["Idempotency-Key"])
				if nth == 1 {
					return nil, errors.New("the connection broke")
				}
				return refusal(r, tt.status, tt.code, "")
			}}
			c := s.open(t, "n1", "n2")
			defer c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Put(ctx, "k", nil, client.WithIdempotencyKey("the-key"))
			requireError(t, err, tt.outcome, tt.kind)
			require.GreaterOrEqual(t, len(s.asked), 2)
		})
	}
}

// If no member settles the write, it is retried until its context ends, and its outcome is unknown.
func TestWriteWithAnIdempotencyKeyIsRetriedUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			if r.URL.Host == "n1" { // a node that hangs
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return refusal(r, 503, "no_leader", "1")
		}}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		began := time.Now()
		_, err := c.Put(t.Context(), "k", nil, client.WithIdempotencyKey("x"))
		requireError(t, err, client.Unknown, context.DeadlineExceeded)
		require.Equal(t, 10*time.Second, time.Since(began))
		require.Equal(t, time.Second, s.at[1], "as long as any numbered write would wait")
		require.Greater(t, len(s.asked), 4)
	})
}

func TestEveryWriteSendsItsGuardsAndIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var header http.Header
		var query string
		mediaType, body := "application/json", putBody
		batchOf := func(result *trivetpb.Result) {
			result.Revision = 7
			encoded, _ := (&trivetpb.BatchResponse{Revision: 7, Results: []*trivetpb.Result{result}}).MarshalVT()
			mediaType, body = "application/x-protobuf", string(encoded)
		}
		s := &script{respond: func(r *http.Request, _ int) (*http.Response, error) {
			header, query = r.Header, r.URL.RawQuery
			return response(r, 200, mediaType, body), nil
		}}
		c := s.open(t, "n1")
		defer c.Close()
		key, guard, other := client.WithIdempotencyKey("k1"), client.WithGuard("a/b,c=d", 7), client.WithGuard("ü", 8)
		check := func(err error) {
			t.Helper()
			require.NoError(t, err)
			require.Equal(t, []string{"k1"}, header["Idempotency-Key"])
			require.Equal(t, []string{"a%2Fb%2Cc%3Dd=7", "%C3%BC=8"}, header["Trivet-Guard"])
		}
		_, err := c.Put(t.Context(), "k", nil, key, guard, other, client.WithTTL(90*time.Second), client.WithLease(5))
		check(err)
		require.Contains(t, query, "lease=5")
		require.NotContains(t, query, "ttl")
		batchOf(&trivetpb.Result{Result: &trivetpb.Result_Delete{Delete: &trivetpb.DeleteResult{}}})
		_, err = c.Delete(t.Context(), "k", key, guard, other)
		check(err)
		_, err = c.DeleteRange(t.Context(), client.All(), key, guard, other)
		check(err)
		batchOf(&trivetpb.Result{Result: &trivetpb.Result_Add{Add: &trivetpb.AddResult{}}})
		_, err = c.Add(t.Context(), "k", 1, key, guard, other)
		check(err)
		batchOf(&trivetpb.Result{Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{}}})
		_, err = c.Txn().Commit(t.Context(), key, guard, other)
		check(err)

		for _, options := range [][]client.PutOption{
			{client.WithIdempotencyKey("")}, {client.WithIdempotencyKey("a b")}, {client.WithIdempotencyKey("é")},
			{client.WithGuard("", 1)}, {client.WithGuard("l", 0)},
			{client.WithTTL(0)}, {client.WithTTL(3651 * 24 * time.Hour)}, {client.WithTTL(-1)}, {client.WithLease(0)},
		} {
			_, err := c.Put(t.Context(), "k", nil, options...)
			requireError(t, err, client.NotApplied, client.ErrBadRequest)
		}
		require.Len(t, s.asked, 5)
	})
}
