package client_test

import (
	"bytes"
	"io"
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

// Members of release 0.1 do not serve their log.
func TestLogSaveReportsErrNotFoundOnlyIfEveryMemberIsTooOld(t *testing.T) {
	// responses has the status for each request in turn. Later requests get 404.
	var responses atomic.Pointer[[]int]
	var asked atomic.Int32
	node := func() string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status := http.StatusNotFound
			if r.URL.Path == "/v1/log" {
				if turn, planned := int(asked.Add(1))-1, *responses.Load(); turn < len(planned) {
					status = planned[turn]
				}
			}
			if status == http.StatusOK {
				w.Header().Set("Content-Type", "application/octet-stream")
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(status)
			if status == http.StatusNotFound {
				_, _ = w.Write([]byte(`{"code":"not_found","outcome":"not_applied"}`))
			} else {
				_, _ = w.Write([]byte(`{"code":"unavailable","outcome":"not_applied","retryable":true}`))
			}
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	c, err := client.Open(t.Context(), client.Config{Endpoints: []string{node(), node(), node()}, DisableDiscovery: true})
	require.NoError(t, err)
	defer c.Close()
	save := func(statuses ...int) error {
		asked.Store(0)
		responses.Store(&statuses)
		return c.LogSave(t.Context(), 7, 0, io.Discard)
	}

	require.ErrorIs(t, save(), client.ErrNotFound)
	require.EqualValues(t, 3, asked.Load())
	require.NoError(t, save(404, 404, 200), "one member is upgraded")
	require.NoError(t, save(404, 503, 404, 404, 200), "the upgraded member is unavailable at first")
}
