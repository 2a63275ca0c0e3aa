package httpapi

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

func TestAWatchSendsTheSameFramesWhenTheResponseBudgetIsExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		for i := range 2000 {
			d.node.put(t, fmt.Sprint("k", i), "v")
		}
		d.node.put(t, "k", strings.Repeat("\x01", 300_000), "large", strings.Repeat("\xff", 300_000))
		require.Equal(t, http.StatusOK, d.do("DELETE", "/v1/kv?prefix=k", "", d.shop).status)
		for _, query := range []string{"from_revision=2&prev=true", "initial=true"} {
			for _, form := range []string{media.NDJSON, media.EventStream, media.Protobuf} {
				watch := func() string { return d.do("GET", "/v1/watch?follow=false&"+query, "", d.shop, "Accept: "+form).body }
				want := watch()
				require.Greater(t, len(want), 300_000)
				require.True(t, d.srv.responses.Take("shop", d.srv.responses.Limit()))
				require.True(t, want == watch(), "%s as %s", query, form)
				d.srv.responses.Release("shop", d.srv.responses.Limit())
			}
		}
		require.Contains(t, d.do("GET", "/v1/watch?follow=false&initial=true", "", d.shop).body,
			base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, 300_000)))
	})
}

func TestARequestWaitsForMemoryUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharedDoor(t, Config{})
		for i := range 1000 {
			d.node.put(t, fmt.Sprint("k", i), "v")
		}
		const txn = `{"then":[{"op":"delete","prefix":"k","prev":true}]}`
		all := d.srv.results.Limit()
		require.True(t, d.srv.results.Take("shop", all))
		refused := d.do("POST", "/v1/txn?timeout=2s", txn, d.shop).requireProblem(t, trivetpb.Code_OVERLOADED)
		require.Equal(t, "not_applied", refused.Outcome)
		require.Equal(t, http.StatusOK, d.do("POST", "/v1/txn", `{"then":[{"op":"range","prefix":"k99"}]}`, d.shop).status, "a small result needs no memory")

		time.AfterFunc(time.Second, func() { d.srv.results.Release("shop", all) })
		require.Contains(t, d.do("POST", "/v1/txn?timeout=2s", txn, d.shop).body, `"deleted":1000`)
	})
}

func TestChunkedBodyOverBothSizeAndMemoryLimitsGets413(t *testing.T) {
	const limit = 1 << 20
	s, err := New(newSoloNode(), Config{MaxDocumentBytes: limit, MaxHeldBytes: limit})
	require.NoError(t, err)
	for size, want := range map[int]int{limit: http.StatusOK, limit + 1: http.StatusRequestEntityTooLarge} {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("POST", "/v1/txn", io.MultiReader(strings.NewReader("{}"+strings.Repeat(" ", size-2)))))
		require.Equal(t, want, w.Code, w.Body.String())
	}
}

func TestSmallListsAndPoolJoinsSucceedWhenTheResultBudgetIsExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(newSoloNode(), Config{})
		require.NoError(t, err)
		do := func(method string, parts ...string) {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, limitsRequest(method, parts...))
			assert.Less(t, w.Code, 300, "%s %s: %s", method, parts[0], w.Body)
		}
		do("POST", "/v1/leases", `{"ttl":"1m"}`)
		leases, _ := s.node.Store().Leases(0, 1)
		do("PUT", "/v1/pools/p", `{"partitions":4096,"settle":"1m"}`)
		do("PUT", "/v1/pools/p/instances/first", `{"address":"10.0.0.1:80"}`)
		do("PUT", "/v1/pools/small", `{"partitions":16}`)
		require.True(t, s.results.Take("", s.results.Limit())) // as slow readers would
		do("PUT", "/v1/pools/p/instances/second", `{"address":"10.0.0.2:80"}`)
		for _, path := range []string{
			fmt.Sprint("leases/", leases[0].ID), "leases", "locks", "sessions", "pools", "pools/small", "pools/small/targets",
			"pools/p/targets", "pools/p/instances/second", "indexes", "quotas",
		} {
			do("GET", "/v1/"+path)
		}
	})
}

func TestConcurrentReadWriteBatchesDoNotDeadlockOnTheMemoryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		for i := range 1000 {
			node.put(t, fmt.Sprint("k", i), "v")
		}
		node.onPropose = func(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
			time.Sleep(time.Millisecond)
			return node.apply(commands, nil)
		}
		s, err := New(node, Config{MaxResponseBytes: 1 << 20})
		require.NoError(t, err)
		const read = `{"op":"range","prefix":"k"}`
		const batch = `{"ops":[{"op":"txn","then":[{"op":"put","key":"a","value":"v"},` + read + `]},` + read + `]}`
		began := time.Now()
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() {
				w := httptest.NewRecorder()
				s.ServeHTTP(w, limitsRequest("POST", "/v1/batch", batch))
				assert.Equal(t, 2, strings.Count(w.Body.String(), `"k999"`))
			})
		}
		all.Wait()
		require.Less(t, time.Since(began), request.DefaultTimeout)
		require.Zero(t, s.results.Used())
	})
}
