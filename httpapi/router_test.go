package httpapi

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/gorilla/mux"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/request"
)

func TestFindFastResolvesRoutesAndSkipsEscapedOrUnknownPaths(t *testing.T) {
	s, err := New(newSoloNode(), Config{})
	require.NoError(t, err)
	for path, want := range map[string]string{
		"/v1/queues/jobs":            "/v1/queues/{queue}",
		"/v1/queues/q/jobs/ack":      "/v1/queues/{queue}/jobs/{id}",
		"/v1/queues/../jobs/i/ack":   "/v1/queues/{queue}/jobs/{id}/ack",
		"/v1/indexes/i/query?a=%41":  "/v1/indexes/{index}/query",
		"/v1/queues/a%2Fjobs":        "",
		"/v1/queues/":                "",
		"/v1/queues//jobs":           "",
		"/v1/queues/q/jobs/":         "",
		"/v1/queues/q/jobs/i/ack/no": "",
	} {
		got := ""
		if rs := s.router.findFast(path); rs != nil {
			got = rs.path
		}
		require.Equal(t, want, got, path)
	}
}

// pathsNear returns a path of the pattern, and all that differ from it by one replaced or added segment or
// suffix, or that end early.
func pathsNear(pattern string, words []string) (paths []string) {
	segments := strings.Split(strings.NewReplacer("{", "", "}", "").Replace(pattern), "/")
	for i := 1; i <= len(segments); i++ {
		before := strings.Join(segments[:i], "/")
		for _, word := range words {
			paths = append(paths, before+"/"+word)
			if i > 1 {
				paths = append(paths, before+word)
			}
			if i < len(segments) {
				paths = append(paths, strings.Join(slices.Replace(slices.Clone(segments), i, i+1, word), "/"))
			}
		}
	}
	return paths
}

// Patterns, the fast path and the overload lobby interpret paths as gorilla/mux does.
func TestAllPathMatchersAgreeWithGorillaMuxOnVariantsOfEveryRoute(t *testing.T) {
	resources := new(Server).resources()
	rt := newRouter(resources)
	words := []string{"", "x", "/", ".", "..", "%2F", "a%2Fjobs", "%6Aobs", "%25", "%3F", "%ff", "a+b", "{id}", `"`}
	for _, rs := range resources {
		words = append(words, strings.Split(rs.path, "/")...)
	}
	slices.Sort(words)
	words = slices.Compact(words)
	var paths []string
	for _, rs := range resources {
		paths = append(paths, pathsNear(rs.path, words)...)
	}
	slices.Sort(paths)
	reached := map[*resource]bool{}
	for _, path := range slices.Compact(paths) {
		u, err := url.ParseRequestURI(path)
		require.NoError(t, err)
		r := &http.Request{URL: u}
		var match mux.RouteMatch
		rt.all.Match(r, &match)
		want, _ := match.Handler.(*resource)

		found, _ := rt.find(r)
		require.Same(t, want, found, path)
		require.Same(t, want, firstMatch(resources, path), path)
		require.Equal(t, want != nil && want.short, rt.isShort(path+"?a=/b"), path)
		fast := rt.findFast(path + "?a=/%62")
		if want != nil && want.fast && (want.pattern.wildcard || !strings.Contains(path, "%")) {
			require.Same(t, want, fast, path)
			u = &url.URL{Path: u.Path} // as the fast path builds it
		} else {
			require.Nil(t, fast, path)
		}
		for name, escaped := range match.Vars {
			value, err := url.PathUnescape(escaped)
			require.NoError(t, err)
			require.Equal(t, value, want.pattern.variable("{"+name+"}", u), path)
		}
		reached[want] = true
	}
	for _, rs := range resources {
		require.True(t, reached[rs], "an earlier route hides %s", rs.path)
	}
}

func TestIsShortIsTrueOnlyForDataRequestsThatDoNotLongPoll(t *testing.T) {
	rt := newRouter(new(Server).resources())
	for target, short := range map[string]bool{
		"/v1/kv/k": true, "/v1/kv?prefix=a": true, "/v1/txn": true, "/v1/batch": true, "/v1/indexes/i/query": true, "/v1/queues/q/jobs": true,
		"/readyz": false, "/metrics": false, "/v1/watch?key=k": false, "/v1/kv/k?wait_revision=2": false, "/v1/queues/q/receive": false, "/v1/locks/l": false,
	} {
		require.Equal(t, short, rt.isShort(target), target)
		c := &call{r: httptest.NewRequest(http.MethodGet, target, nil)}
		c.resource, _ = rt.find(c.r)
		c.query, _ = request.ParseQuery(c.r.URL.RawQuery, []string{"prefix", "key", "wait_revision"})
		require.Equal(t, short, c.short(), target)
	}
}
