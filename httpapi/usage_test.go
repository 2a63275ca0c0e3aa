package httpapi

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestThePagesOfUsageAddUpToTheKeys(t *testing.T) {
	type usage struct {
		Prefix      string
		Keys, Bytes int
	}
	d := openDoor(t, newSoloNode(), Config{})
	rapid.Check(t, func(rt *rapid.T) {
		prefix, want := rapid.SampledFrom([]string{"", "a", "a/"}).Draw(rt, "prefix"), map[string]usage{}
		for _, key := range rapid.SliceOfNDistinct(rapid.StringMatching(`[ab/]{1,5}`), 1, 20, rapid.ID).Draw(rt, "keys") {
			d.node.put(t, key, "value")
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				group := ""
				if name, _, below := strings.Cut(rest, "/"); below {
					group = prefix + name + "/"
				}
				want[group] = usage{group, want[group].Keys + 1, want[group].Bytes + len(key) + len("value") + 128}
			}
		}
		query := fmt.Sprintf("/v1/kv?usage=true&delimiter=/&prefix=%s&limit=%d&count_only=%t&reverse=%t", url.QueryEscape(prefix),
			rapid.IntRange(1, 5).Draw(rt, "limit"), rapid.Bool().Draw(rt, "count_only"), rapid.Bool().Draw(rt, "reverse"))
		got := map[string]usage{}
		for cursor := ""; ; {
			var page struct {
				Usage     []usage
				ItemUsage usage `json:"item_usage"`
				Next      string
			}
			require.NoError(rt, json.Unmarshal([]byte(d.do("GET", query+cursor, "").body), &page))
			for _, u := range append(page.Usage, page.ItemUsage) {
				if sum := got[u.Prefix]; u.Keys > 0 {
					got[u.Prefix] = usage{u.Prefix, sum.Keys + u.Keys, sum.Bytes + u.Bytes}
				}
			}
			if cursor = "&cursor=" + page.Next; page.Next == "" {
				break
			}
		}
		require.Equal(rt, want, got)
		d.do("DELETE", "/v1/kv?all=true", "")
	})
}

func TestUsageNeedsWholeCommonPrefixesInJSON(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	for _, query := range []string{"", "&delimiter=/&start=a/1", "&delimiter=/&end=a/1"} {
		require.Equal(t, 400, d.do("GET", "/v1/kv?usage=true"+query, "").status, query)
	}
	require.Contains(t, d.do("GET", "/v1/kv?usage=true&delimiter=/", "", "Accept: application/x-ndjson").body, "requires a page in JSON")
}
