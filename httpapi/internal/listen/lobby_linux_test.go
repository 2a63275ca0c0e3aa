package listen

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestConnectionResetWhileAwaitingAdmissionIsDropped(t *testing.T) {
	s := newServer(Config{})
	defer s.Close()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer port.Close()
	l := newListener(port, s)
	b := &lobby{l: l, sockets: l.sockets, bySource: map[netip.Addr]int{}}

	client, err := net.Dial("tcp", port.Addr().String())
	require.NoError(t, err)
	require.Eventually(t, func() bool { b.fill(time.Now()); return len(b.waiting) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, client.(*net.TCPConn).SetLinger(0))
	require.NoError(t, client.Close())
	require.Eventually(t, func() bool { return b.sockets.closed([]int{b.waiting[0].fd})[0] }, time.Minute, time.Millisecond)

	b.admit(b.waiting[0])
	require.Zero(t, s.conns.Load())
}

func TestConnectionsAreServedDuringAdmissionControl(t *testing.T) {
	s := newServer(Config{})
	defer s.Close()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l := newListener(port, s)
	l.cpu.began = time.Now().Add(-time.Minute) // a measurement that gets no CPU
	go l.run()
	go s.http.Serve(l)
	get := func(target string) string {
		c := dial(t, port.Addr())
		defer c.Close()
		return c.get(target)
	}
	for s.overload.lobbies.Load() == 0 {
		s.overload.abandoned.Add(overloadAbandoned)
		require.Equal(t, "net/http", get("/livez"))
	}
	require.Equal(t, "fast path", get("/v1/kv/k"))
	require.Equal(t, "net/http", get("/livez"))
}
