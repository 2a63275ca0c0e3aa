package blackbox

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
)

// A token is replaced and revoked while a write is in flight. The write is applied at most once, and its
// outcome is known only if the cluster reported it.
func TestWriteIsAppliedAtMostOnceAcrossTokenRotation(t *testing.T) {
	for _, tt := range []struct {
		name string
		// lost means that the first attempt was applied but its response was lost. renamed means that the new
		// token has another name, and so may not use the session.
		lost, renamed bool
		sessions      uint64 // that were opened for the write
		applied       int
		err           error
	}{
		{"before it was applied", false, false, 2, 1, nil},
		{"before it was applied, by one of another name", false, true, 2, 1, nil},
		{"after it was applied", true, false, 1, 1, nil},
		{"after it was applied, by one of another name", true, true, 1, 1, client.ErrPermissionDenied},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := tokenFile(t, "old")
			synctest.Test(t, func(t *testing.T) {
				f := newFake()
				s := over(f, func(r *http.Request, nth int, respond func() *http.Response) (*http.Response, error) {
					batch := batchOf(r)
					switch {
					case nth == 2 && tt.lost: // the first request has opened the session
						respond()
						return nil, errCut
					case r.Header.Get("Authorization") == "Bearer old":
						writeToken(t, path, "next")
						return refusal(r, 401, "unauthenticated", "")
					case tt.renamed && batch.Session == 1:
						p := &trivetpb.Problem{Code: trivetpb.Code_PERMISSION_DENIED, Unknown: true}
						return response(r, 200, protobufType, wire(&trivetpb.BatchResponse{Results: []*trivetpb.Result{{Problem: p}}})), nil
					}
					return respond(), nil
				})
				c, err := client.Open(t.Context(), client.Config{Endpoints: []string{"http://n1"}, Transport: s, DisableDiscovery: true, TokenFile: path})
				require.NoError(t, err)
				defer c.Close()
				_, err = c.Put(t.Context(), "x", nil)
				if tt.err == nil {
					require.NoError(t, err)
				} else {
					requireError(t, err, client.Unknown, tt.err)
				}
				require.Equal(t, tt.applied, f.applied["x"])
				require.Equal(t, tt.sessions, f.opened)
			})
		})
	}
}

// The cluster rejects an idempotency key that was first used under another token name. That does not reveal the
// first request's outcome.
func TestIdempotencyKeyConflictAfterTokenRotationHasAnUnknownOutcome(t *testing.T) {
	path := tokenFile(t, "old")
	synctest.Test(t, func(t *testing.T) {
		s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
			switch {
			case nth == 1:
				return nil, errCut // after it was applied, maybe
			case r.Header.Get("Authorization") == "Bearer old":
				writeToken(t, path, "next")
				return refusal(r, 401, "unauthenticated", "")
			}
			return refusal(r, 422, "idempotency_key_reused", "")
		}}
		c, err := client.Open(t.Context(), client.Config{Endpoints: []string{"http://n1"}, Transport: s, DisableDiscovery: true, TokenFile: path})
		require.NoError(t, err)
		defer c.Close()
		_, err = c.Put(t.Context(), "x", nil, client.WithIdempotencyKey("one"))
		requireError(t, err, client.Unknown, client.ErrIdempotencyKeyReused)
	})
}
