package connect

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// cutListings is a transport that cuts every listing in its second line, and sends the next to another member.
type cutListings struct {
	http.RoundTripper
	endpoints []string
	listings  int
	onCut     func(context.Context)
}

func (c *cutListings) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v1/kv" {
		return c.RoundTripper.RoundTrip(r)
	}
	c.listings++
	r = r.Clone(r.Context())
	r.URL.Host = strings.TrimPrefix(c.endpoints[c.listings%len(c.endpoints)], "http://")
	resp, err := c.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if first, _, ok := strings.Cut(string(body), "\n"); ok {
		resp.Body = io.NopCloser(strings.NewReader(first + "\n{\"ke"))
	}
	c.onCut(r.Context())
	return resp, err
}

func TestAStreamOfSeveralPrefixesResumesAfterAnyKey(t *testing.T) {
	for _, reverse := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := trivettest.Start(t, trivettest.InMemory())
			want := []string{"a", "a\x00", "a/1", "c&= +%", "c&= +%\xff", "\xff", "\xff\xff", "\xff\xff1"}
			for _, key := range append([]string{"0", "b", "c", "d"}, want...) {
				_, err := cluster.Client().Put(t.Context(), key, nil)
				require.NoError(t, err)
			}
			transport := &cutListings{RoundTripper: cluster.Transport(), endpoints: cluster.Endpoints(), onCut: func(ctx context.Context) {
				_, err := cluster.Client().DeleteRange(ctx, client.Prefix("c"))
				require.NoError(t, err)
			}}
			c, err := client.Open(t.Context(), client.Config{Endpoints: cluster.Endpoints(), Transport: transport, Timeout: time.Minute, DisableDiscovery: true})
			require.NoError(t, err)
			defer c.Close()

			s := Stream{Client: c, Query: url.Values{"prefixes": {"\xff", "c&= +%", "a/", "none", "a", "\xff"}, "reverse": {fmt.Sprint(reverse)}}}
			var got []string
			require.NoError(t, s.Each(t.Context(), func(it StreamedItem) error {
				got = append(got, it.Item().Key)
				return nil
			}))
			if reverse {
				slices.Reverse(want)
			}
			require.Equal(t, want, got)
			require.Equal(t, len(want), transport.listings)
		})
	}
}
