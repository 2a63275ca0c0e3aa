package client

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
)

// A proxy may answer probes itself, so a call's response can be the first to name one.
func TestAClientThatStartsBeforeItsClusterChecksHealthLater(t *testing.T) {
	var cluster []string
	transport := roundTripper(func(r *http.Request) (*http.Response, error) {
		calls, resp := respondToGets(r)
		if calls > 0 {
			cluster = []string{"c"}
		} else if cluster == nil {
			resp.StatusCode = http.StatusServiceUnavailable
		}
		resp.Header = http.Header{"Content-Type": {protobufType}, "Trivet-Cluster": cluster}
		return resp, nil
	})
	c, err := Open(t.Context(), Config{Endpoints: []string{"http://n1", "http://n2"}, Transport: transport, DisableDiscovery: true})
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Get(t.Context(), "k")
	require.ErrorIs(t, err, ErrNotFound)
	state, _ := c.checkHealth(c.members.Endpoints()[0])
	require.Equal(t, failover.Ready, state)
}

// A member holds a call until it has a leader, and would then serve it in whichever cluster it has joined.
func TestAMemberWithoutAClusterIDGetsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		formed := map[string]time.Time{"ours": time.Now().Add(time.Second), "theirs": time.Now().Add(3 * time.Second)}
		transport := roundTripper(func(r *http.Request) (*http.Response, error) {
			calls, resp := respondToGets(r)
			resp.Header = http.Header{"Content-Type": {protobufType}, "Trivet-Node": {"n1"}}
			if wait := time.Until(formed[r.URL.Host]); wait <= 0 {
				resp.Header.Set("Trivet-Cluster", r.URL.Host)
			} else {
				resp.StatusCode = http.StatusServiceUnavailable
				assert.Zero(t, calls, "%s got a call %v before it had a cluster", r.URL.Host, wait)
			}
			return resp, nil
		})
		c, err := Open(t.Context(), Config{Endpoints: []string{"http://ours", "http://theirs"}, Transport: transport, DisableDiscovery: true})
		require.NoError(t, err)
		defer c.Close()
		_, err = c.Get(t.Context(), "k")
		require.ErrorIs(t, err, ErrNotFound)
		require.Equal(t, "ours", c.timeline().id())
	})
}
