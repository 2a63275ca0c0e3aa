package listen

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// endlessClient sends a kilobyte after each pause.
type endlessClient struct {
	net.Conn
	pause time.Duration
	sent  int
}

func (c *endlessClient) CloseWrite() error               { return nil }
func (c *endlessClient) SetReadDeadline(time.Time) error { return nil }

func (c *endlessClient) Read([]byte) (int, error) {
	time.Sleep(c.pause)
	c.sent += 1000
	return 1000, nil
}

func TestLingeringCloseIsBoundedInBytesAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		lingers := func(c *endlessClient) time.Duration {
			began := time.Now()
			s.linger(c, nil, 1_000_000)
			return time.Since(began)
		}
		fast := &endlessClient{}
		lingers(fast)
		require.Equal(t, 1_000_000, fast.sent)
		require.Equal(t, lingerTime, lingers(&endlessClient{pause: 100 * time.Millisecond}))
		s.fast.shutdown()
		require.Equal(t, lingerPause, lingers(&endlessClient{pause: 100 * time.Millisecond}))
	})
}
