package httpapi

import (
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestConnectionsAreServedThroughTheLobby(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l := newListener(port, d.srv)
	l.cpu.began = time.Now().Add(-time.Minute) // a measurement that gets no CPU
	go l.run()
	go d.srv.http.Serve(l)
	d.addr = port.Addr().String()
	d.client.Transport.(*http.Transport).DisableKeepAlives = true
	for d.srv.overload.lobbies.Load() == 0 {
		d.srv.overload.abandoned.Add(overloadAbandoned)
		require.Equal(t, http.StatusOK, d.do("GET", "/livez", "").status)
	}
	require.Equal(t, http.StatusCreated, d.do("PUT", "/v1/kv/k", "v").status)
	require.Equal(t, http.StatusOK, d.do("GET", "/livez", "").status)
}
