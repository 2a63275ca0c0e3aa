package haproxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Linux holds data back if its sender announces more with MSG_MORE, which HAProxy does only without TLS.
func TestAWatchEventIsNotHeldBackWithoutTLS(t *testing.T) {
	p := startMemberProxy(t, proxyOptions{plain: true, edits: singleThread})
	get := func(target string) *net.TCPConn {
		conn, err := net.Dial("tcp", p.address)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: trivet\r\n\r\n", target)
		require.NoError(t, err)
		require.Equal(t, 200, p.status(conn))
		return conn.(*net.TCPConn)
	}
	watcher := get(streamedWatch)
	socket, err := watcher.SyscallConn()
	require.NoError(t, err)
	member := await(t, p.watches)

	for range 5 {
		_, err := io.WriteString(member, "event")
		require.NoError(t, err)
		member.(http.Flusher).Flush()
		// HAProxy's only thread forwards the event before it finishes requests that were sent later.
		get("/v1/kv/k")
		get("/v1/kv/k")

		var peekErr error
		require.NoError(t, socket.Control(func(fd uintptr) {
			_, _, peekErr = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		}))
		require.NoError(t, peekErr, "the event has not arrived")
		const want = "5\r\nevent\r\n"
		got := make([]byte, len(want))
		_, err = io.ReadFull(watcher, got)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}
