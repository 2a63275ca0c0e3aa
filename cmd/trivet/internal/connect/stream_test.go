package connect

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func serveStream(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// memberWithKey returns the endpoint of a cluster whose only key is its own ID.
func memberWithKey(t *testing.T, cluster string) string {
	return serveStream(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trivet-Cluster", cluster)
		w.Header().Set("Trivet-Revision", "2")
		w.Header().Set("Trivet-Items", "1")
		fmt.Fprintf(w, "{\"key\":%q}\n", cluster)
	})
}

// streamedKeys has a timeout that the test cannot outlast.
func streamedKeys(t *testing.T, endpoints ...string) (keys []string) {
	s := Stream{Endpoints: endpoints, Timeout: 24 * time.Hour}
	require.NoError(t, s.Each(t.Context(), func(it StreamedItem) error {
		keys = append(keys, it.Item().Key)
		return nil
	}))
	return keys
}

func TestAStreamPassesOverAHungFirstEndpoint(t *testing.T) {
	hung := serveStream(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	require.Equal(t, []string{"ours"}, streamedKeys(t, hung, memberWithKey(t, "ours")))
}

func TestAStreamReadsOnlyTheClusterThatRespondedFirst(t *testing.T) {
	s := Stream{Timeout: time.Minute}
	read := func(endpoint string) (retry bool, _ error) {
		return s.read(t.Context(), NewRawClient(Credentials{}), endpoint, s.Timeout, func(StreamedItem) error { return nil })
	}
	_, err := read(serveStream(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trivet-Cluster", "ours")
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"code":"draining","retryable":true}`)
	}))
	require.ErrorContains(t, err, "draining")
	retry, err := read(memberWithKey(t, "theirs"))
	require.ErrorContains(t, err, "different clusters")
	require.True(t, retry)
	_, err = read(memberWithKey(t, "ours"))
	require.NoError(t, err)
}
