package httpapi

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/encode"
)

// countedListener counts the writes to its connections: system calls.
type countedListener struct {
	net.Listener
	writes atomic.Int64
}

func (l *countedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return &countedConn{nc, &l.writes}, err
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// A watch's pending frames are sent in one write, even beyond net/http's buffer. Long parts are not copied, so
// on this wrapped connection, which lacks writev, they take a write of their own.
func TestEventFramesAreSentInOneWriteUnlessLarge(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	counted := &countedListener{Listener: l}
	served := make(chan error, 1)
	go func() { served <- d.srv.Serve(counted) }()
	w := openWatch(t, d.client, l.Addr().String(), "key=k")
	require.Equal(t, "synced", w.next().Type)
	for size, writes := range map[int]int{1: 1, 4 << 10: 1, 12 << 10: 1, encode.SpillBytes - 1<<10: 3} {
		before := counted.writes.Load()
		d.node.put(t, "k", strings.Repeat("v", size))
		require.Len(t, w.next().Events[0].Value, size)
		// A frame can be read before its last write is counted, so wait for the next one.
		d.node.put(t, "k", "")
		require.Empty(t, w.next().Events[0].Value)
		require.EqualValues(t, writes+1, counted.writes.Load()-before, "%d bytes", size)
	}
}

// A response is sent in one write, even beyond net/http's buffer: a value, a page, a batch, or a chunk of a
// longer one. As above, long parts take a write of their own.
func TestResponsesAreSentInOneWriteUnlessLarge(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	counted := &countedListener{Listener: l}
	go func() { _ = d.srv.Serve(counted) }()
	for i := range 40 {
		d.node.put(t, fmt.Sprintf("k/%02d", i), strings.Repeat("v", 1000))
	}
	d.node.put(t, "empty", "")
	d.node.put(t, "short", strings.Repeat("v", 3<<10))
	d.node.put(t, "long", strings.Repeat("v", 1<<20))
	for _, c := range []struct {
		target       string
		bytes, calls int
	}{
		{"/v1/kv/empty", 0, 1},
		{"/v1/kv/short", 3 << 10, 1},
		{"/v1/kv/long", 1 << 20, 2},
		{"/v1/kv?prefix=k/&limit=3", 3_000, 1},
		{"/v1/kv?prefix=k/&limit=4", 4_000, 1},
		{"/v1/kv?prefix=k/&limit=10", 10_000, 1},
		{"/v1/kv?prefix=k/", 40_000, 2},
		{"/v1/kv?prefix=long", 1 << 20, 4}, // one chunk, followed by the final chunk
	} {
		before := counted.writes.Load()
		resp, err := d.client.Get("http://" + l.Addr().String() + c.target)
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
		require.GreaterOrEqual(t, len(body), c.bytes)
		// The client has read the whole body, so all writes have happened.
		require.EqualValues(t, c.calls, counted.writes.Load()-before, c.target)
	}
}
