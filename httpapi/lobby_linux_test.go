package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConnectionsAreServedThroughTheLobby(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.client.Transport.(*http.Transport).DisableKeepAlives = true
	for d.srv.overload.lobbies.Load() == 0 {
		d.srv.overload.abandoned.Add(overloadAbandoned)
		require.Equal(t, http.StatusOK, d.do("GET", "/livez", "").status)
	}
	require.Equal(t, http.StatusCreated, d.do("PUT", "/v1/kv/k", "v").status)
	require.Equal(t, http.StatusOK, d.do("GET", "/livez", "").status)
}
