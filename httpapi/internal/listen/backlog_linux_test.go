package listen

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAbandonedConnectionsInTheAcceptQueueAreNotServed(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var conns []*net.TCPConn
	for i := range 2 * staleRun {
		c, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
		require.NoError(t, err)
		defer c.Close()
		_, err = fmt.Fprint(c, "GET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
		require.NoError(t, err)
		if i%2 == 0 {
			require.NoError(t, c.CloseWrite())
		}
		conns = append(conns, c)
	}
	time.Sleep(2 * StaleAfter) // the kernel measures it
	srv := newServer(Config{})
	defer srv.Close()
	go srv.Serve(ln)
	for i, c := range conns {
		response, _ := io.ReadAll(c) // a dropped connection is reset
		require.Equal(t, i < staleRun || i%2 == 1, len(response) > 0, "connection %d", i)
	}
}

func TestHalfClosedConnectionsAreServedOnceTheAcceptQueueIsShort(t *testing.T) {
	queue := backlog{stale: 1000}
	for range 1000 {
		require.False(t, queue.abandoned(time.Millisecond, true))
	}
	require.False(t, queue.abandoned(time.Minute, true))
}
