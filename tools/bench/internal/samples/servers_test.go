package samples

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"
)

// Each node gives a profile in each loop, and the merged one has the samples of all.
func TestServersMergesAllProfiles(t *testing.T) {
	var goroutines bytes.Buffer
	require.NoError(t, pprof.Lookup("goroutine").WriteTo(&goroutines, 0))
	asked := make(chan string, 10)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.URL.String()
		_, _ = w.Write(goroutines.Bytes())
	}))
	defer node.Close()
	address := strings.TrimPrefix(node.URL, "http://")

	s, err := NewServers(t.Context(), 3500*time.Millisecond)
	require.NoError(t, err)
	merged := filepath.Join(t.TempDir(), "release.pgo")
	require.ErrorContains(t, s.Merge(merged), "not complete")
	s.Of([]string{address, address})
	for range 2 {
		s.Toggle()
		s.Toggle()
	}
	require.Len(t, asked, 4)
	require.Equal(t, "/debug/pprof/profile?seconds=3", <-asked)
	require.NoError(t, s.Merge(merged))

	single := filepath.Join(t.TempDir(), "single")
	require.NoError(t, os.WriteFile(single, goroutines.Bytes(), 0o644))
	require.Equal(t, 4*samplesIn(t, single), samplesIn(t, merged))
	p, err := os.ReadFile(merged)
	require.NoError(t, err)
	told, err := profile.ParseData(p)
	require.NoError(t, err)
	require.NotContains(t, told.String(), "servers_test.go", "it has paths of this machine")
}

// A node that does not answer is no smaller profile.
func TestServersFailsWithoutANode(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	s, err := NewServers(t.Context(), time.Second)
	require.NoError(t, err)
	s.Of([]string{strings.TrimPrefix(node.URL, "http://")})
	s.Toggle()
	s.Toggle()
	require.ErrorContains(t, s.Merge(filepath.Join(t.TempDir(), "x")), "404")
}

// samplesIn returns how many goroutines a profile has in all.
func samplesIn(t *testing.T, file string) (n int64) {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	p, err := profile.ParseData(data)
	require.NoError(t, err)
	for _, sample := range p.Sample {
		n += sample.Value[0]
	}
	require.Positive(t, n)
	return n
}
