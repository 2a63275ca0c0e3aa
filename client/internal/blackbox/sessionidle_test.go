package blackbox

import (
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestAnIdleClientKeepsItsSessionUnlessItHoldsLargeResults(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, other *client.Client) {
		mustPut(t, other, "k", "v") // the member opens a session of its own for the first write
		time.Sleep(time.Second)
		c, others := open(t, cluster.Config()), metricOf(t, cluster, "trivet_sessions")
		requireSessions := func(want int) {
			t.Helper()
			require.Equal(t, want, metricOf(t, cluster, "trivet_sessions")-others)
		}
		_, err := c.Put(t.Context(), "large", []byte(strings.Repeat("v", 40_000)), client.WithTTL(time.Hour))
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		requireSessions(1)
		for range 2 {
			for range 5 {
				_, err = c.Touch(t.Context(), "large")
				require.NoError(t, err)
				time.Sleep(600 * time.Millisecond)
				requireSessions(1)
			}
			time.Sleep(2 * time.Second)
			requireSessions(0)
			require.Less(t, metricOf(t, cluster, "trivet_remembered_answer_bytes"), 1000)
		}
	})
}

func metricOf(t *testing.T, cluster *trivettest.Cluster, name string) int {
	w := httptest.NewRecorder()
	cluster.Handler(0).ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1/metrics", nil))
	_, rest, _ := strings.Cut(w.Body.String(), "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	n, err := strconv.Atoi(value)
	require.NoError(t, err)
	return n
}
