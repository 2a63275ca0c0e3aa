package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAConnectionThatIsResetInTheLobbyIsDropped(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer port.Close()
	l := newListener(port, d.srv)
	b := &lobby{l: l, sockets: l.sockets, bySource: map[netip.Addr]int{}}

	client, err := net.Dial("tcp", port.Addr().String())
	require.NoError(t, err)
	require.Eventually(t, func() bool { b.fill(time.Now()); return len(b.waiting) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, client.(*net.TCPConn).SetLinger(0))
	require.NoError(t, client.Close())
	require.Eventually(t, func() bool { return b.sockets.closed([]int{b.waiting[0].fd})[0] }, time.Minute, time.Millisecond)

	b.admit(b.waiting[0])
	require.Zero(t, d.srv.conns.Load())
}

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
