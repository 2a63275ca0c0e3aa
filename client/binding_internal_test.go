package client

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
)

// Members have no cluster ID until they have bootstrapped, so a call's response can be the first to name one.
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
