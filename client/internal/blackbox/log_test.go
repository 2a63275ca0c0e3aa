package blackbox

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// Members compact their logs independently, so the client tries the others after a "compacted" error.
func TestLogSaveTriesOtherMembersIfOneHasCompactedItsLog(t *testing.T) {
	// have is the index of the request that gets the log, and busy that of one that fails temporarily.
	var asked, have, busy atomic.Int32
	node := func() string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/log" {
				http.NotFound(w, r)
				return
			}
			turn := asked.Add(1)
			if turn == have.Load() {
				w.Header().Set("Content-Type", "application/octet-stream")
				_, _ = w.Write([]byte("entries"))
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			if turn == busy.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = w.Write([]byte(`{"code":"unavailable","outcome":"not_applied","retryable":true}`))
				return
			}
			w.WriteHeader(http.StatusGone)
			_, _ = w.Write([]byte(`{"code":"compacted","outcome":"not_applied"}`))
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	c, err := client.Open(t.Context(), client.Config{Endpoints: []string{node(), node(), node()}, DisableDiscovery: true})
	require.NoError(t, err)
	defer c.Close()
	have.Store(3)
	var b bytes.Buffer
	require.NoError(t, c.LogSave(t.Context(), 7, 0, &b))
	require.Equal(t, "entries", b.String())

	asked.Store(0)
	have.Store(0)
	require.ErrorIs(t, c.LogSave(t.Context(), 7, 0, &b), client.ErrCompacted)
	require.EqualValues(t, 3, asked.Load())

	// The client does not wait for a member that is temporarily unavailable.
	asked.Store(0)
	busy.Store(2)
	require.ErrorIs(t, c.LogSave(t.Context(), 7, 0, &b), client.ErrCompacted)
	require.EqualValues(t, 3, asked.Load())
}
