package blackbox

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestTraceparentHeaderIsSentOnlyIfValid(t *testing.T) {
	const valid = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	type traceKey struct{}
	member := trivettest.Start(t, trivettest.Nodes(1)).Handler(0)
	var mu sync.Mutex
	var last http.Header
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/batch" || strings.HasPrefix(r.URL.Path, "/v1/kv") {
			mu.Lock()
			last = r.Header.Clone()
			mu.Unlock()
		}
		member.ServeHTTP(w, r)
	}))
	defer server.Close()
	c := open(t, client.Config{Endpoints: []string{server.URL}, DisableDiscovery: true, Traceparent: func(ctx context.Context) string {
		return ctx.Value(traceKey{}).(string)
	}})
	for _, value := range []string{valid, "", valid + "\r\nAuthorization: x", valid + "\n", strings.ToUpper(valid)} {
		ctx := context.WithValue(within(t), traceKey{}, value)
		for name, call := range map[string]func() error{
			"batched write": func() error { _, err := c.Put(ctx, "k", nil); return err },
			"read":          func() error { _, err := c.Count(ctx, client.Prefix("k")); return err },
			"single write":  func() error { _, err := c.Put(ctx, "k", nil, client.WithIdempotencyKey("once")); return err },
		} {
			require.NoError(t, call(), name)
			var want []string
			if value == valid {
				want = []string{valid}
			}
			mu.Lock()
			got := last["Traceparent"]
			mu.Unlock()
			require.Equal(t, want, got, "%s with %q", name, value)
		}
	}
}
