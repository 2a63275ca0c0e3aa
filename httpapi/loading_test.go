package httpapi

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
	"trivet/raftnode"
	"trivet/store"
)

// loadingFollower returns a member whose load of the leader's snapshot has failed after the drop.
func loadingFollower(t *testing.T, leader *soloNode) *soloNode {
	view, err := leader.data.View(0)
	require.NoError(t, err)
	defer view.Close()
	var file bytes.Buffer
	require.NoError(t, view.WriteSnapshot(&file))
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(file.Bytes())), nil }

	n := newSoloNode()
	n.data.SetLoadOptions(store.LoadOptions{LargeBytes: 1})
	require.NoError(t, n.data.Restore(bytes.NewReader(file.Bytes())))
	require.ErrorIs(t, n.data.Install(iotest.ErrReader(os.ErrClosed), open), os.ErrClosed)
	t.Cleanup(func() { require.NoError(t, n.data.Restore(&file)) }) // releases requests that hang
	n.onPropose = leader.Propose
	n.onRead = func(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
		return raftnode.Proof{}, store.NotLoaded()
	}
	return n
}

// The leader commits a follower's writes, so their responses must not need the follower's state.
func TestMemberLoadingASnapshotRespondsWithoutBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newSoloNode()
		leader.put(t, "doc", `{"n":1}`)
		d := openVirtualDoor(t, loadingFollower(t, leader), Config{})
		const ok, created, notFresh = http.StatusOK, http.StatusCreated, http.StatusServiceUnavailable
		for _, c := range []struct {
			request, body string
			status        int
		}{
			{"PUT /v1/kv/plain", "", created},
			{"PUT /v1/kv/n?ttl=60s", "1", created},
			{"POST /v1/kv/n?add=1", "", ok},
			{"POST /v1/kv/n?add=1&max=1", "", http.StatusConflict},
			{"POST /v1/kv/n?touch=true&ttl=7s", "", ok},
			{"PATCH /v1/kv/doc", `{"a":1}`, ok},
			{"POST /v1/txn", `{"then":[{"op":"put","key":"a","value":""},{"op":"get","key":"n"}]}`, ok},
			{"POST /v1/batch", `{"ops":[{"op":"add","key":"n","delta":1}]}`, ok},
			{"POST /v1/queues/q/receive", `{}`, ok},
			{"POST /v1/queues/q/receive", `{"wait":"1s"}`, notFresh}, // it would not see the jobs that are ready
			{"GET /v1/status", "", ok},
			{"GET /metrics", "", ok},
			{"GET /v1/kv/doc", "", notFresh},
			{"GET /v1/leases/1", "", notFresh},
			{"GET /v1/locks", "", notFresh},
			{"GET /v1/pools/p", "", notFresh},
			{"GET /v1/queues/q/jobs?state=ready", "", notFresh},
			{"GET /v1/sessions", "", notFresh},
		} {
			method, target, _ := strings.Cut(c.request, " ")
			req := mustRequest(t, method, "http://"+d.addr+target, []byte(c.body))
			ctx, cancel := context.WithTimeout(t.Context(), request.DefaultTimeout)
			resp, err := d.client.Do(req.WithContext(ctx))
			if assert.NoError(t, err, c.request) {
				r := d.read(method, resp)
				assert.Equal(t, c.status, r.status, "%s: %s", c.request, r.body)
			}
			cancel()
		}
	})
}

// Dropping a state aborts the responses that hold memory, so lists that wait for memory resume while there is
// no state.
func TestListRequestAwaitingMemoryFailsAsNotFreshDuringASnapshotLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSoloNode()
		n.put(t, "k", "makes the state large")
		s, err := New(n, Config{})
		require.NoError(t, err)
		for range freeResponseBytes/listEntryBytes + 1 {
			s.ServeHTTP(httptest.NewRecorder(), limitsRequest("POST", "/v1/leases", `{"ttl":"1m"}`))
		}
		view, err := n.data.View(0)
		require.NoError(t, err)
		var file bytes.Buffer
		require.NoError(t, view.WriteSnapshot(&file))
		view.Close()

		require.True(t, s.results.Take("", s.results.Limit()))
		w := httptest.NewRecorder()
		go s.ServeHTTP(w, limitsRequest("GET", "/v1/leases?limit=1000"))
		synctest.Wait()
		n.data.SetLoadOptions(store.LoadOptions{LargeBytes: 1, Dropped: func(func() int) {
			s.results.Release("", s.results.Limit())
			time.Sleep(time.Minute)
		}})
		require.NoError(t, n.data.Install(bytes.NewReader(file.Bytes()), func() (io.ReadCloser, error) { return io.NopCloser(&file), nil }))
		synctest.Wait()
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
		require.Contains(t, w.Body.String(), "not_fresh")
	})
}
