package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

func TestTxnIsAppliedOnceAfterALostResponse(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	member, err := url.Parse(cluster.Endpoints()[0])
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(member)
	var attempts atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/txn" && attempts.Add(1) == 1 {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	var stderr strings.Builder
	document := strings.NewReader(`{"then":[{"op":"add","key":"n","delta":1}]}`)
	status := run(t.Context(), []string{"txn", "--timeout", "30s", "--endpoints", proxy.URL}, document, io.Discard, &stderr)
	require.Zero(t, status, stderr.String())
	require.Greater(t, attempts.Load(), int32(1))
	item, err := cluster.Client().Get(t.Context(), "n")
	require.NoError(t, err)
	require.Equal(t, "1", string(item.Value))
}
