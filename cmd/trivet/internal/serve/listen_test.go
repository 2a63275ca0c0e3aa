package serve

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

func TestListenRetriesAnAddressInUse(t *testing.T) {
	dying, err := net.Listen("tcp", testports.Address(t))
	require.NoError(t, err)
	defer time.AfterFunc(addressInUseTimeout/10, func() { dying.Close() }).Stop()
	ln, err := listen(t.Context(), "api", dying.Addr().String(), false)
	require.NoError(t, err)
	require.NoError(t, ln.Close())
}

func TestOnlyLoopbackRejectsNonLoopbackHosts(t *testing.T) {
	for host, ok := range map[string]bool{
		"127.0.0.1": true, "127.1.2.3": true, "::1": true, "localhost": true,
		"": false, "0.0.0.0": false, "::": false, "10.0.0.1": false, "8.8.8.8": false, "fe80::1": false, "::ffff:10.0.0.1": false,
		"::ffff:127.0.0.1": true,
	} {
		err := onlyLoopback(t.Context(), host)
		require.Equal(t, ok, err == nil, "%q: %v", host, err)
	}
	ln, err := listen(t.Context(), "api", "127.0.0.1:0", false)
	require.NoError(t, err)
	defer ln.Close()
	require.True(t, isLoopback(ln.Addr()))
	require.Equal(t, ln.Addr().String(), reachable("127.0.0.1:0", ln))
	require.Equal(t, net.JoinHostPort("localhost", portOf(ln)), reachable("localhost:0", ln))
	require.Empty(t, reachable("0.0.0.0:0", ln))
	require.Empty(t, reachable(":0", ln))
}
