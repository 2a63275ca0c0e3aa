package listen

import (
	"bytes"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// recordedConn keeps what is written to it.
type recordedConn struct {
	net.Conn
	written [][]byte
}

func (c *recordedConn) Write(p []byte) (int, error) {
	c.written = append(c.written, bytes.Clone(p))
	return len(p), nil
}

// On any connection, long writes are sent in order and without a copy.
func TestCorkDoesNotCopyLongWrites(t *testing.T) {
	nc := &recordedConn{}
	c := &Conn{Conn: nc, responding: true, corked: &buffer{}}
	long := bytes.Repeat([]byte("v"), 4<<20)
	for _, p := range [][]byte{[]byte("head"), []byte("er"), long, long[:corkBytes], []byte("end")} {
		n, err := c.Write(p)
		require.NoError(t, err)
		require.Equal(t, len(p), n)
		require.Less(t, cap(c.corked.b), corkBytes)
	}
	require.NoError(t, c.Uncork())
	require.Len(t, nc.written, 4)
	require.Equal(t, "header", string(nc.written[0]))
	require.True(t, bytes.Equal(long, nc.written[1]))
	require.Len(t, nc.written[2], corkBytes)
	require.Equal(t, "end", string(nc.written[3]))
}
