package httpapi

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// endlessCaller sends a kilobyte after each pause.
type endlessCaller struct {
	net.Conn
	pause time.Duration
	sent  int
}

func (c *endlessCaller) CloseWrite() error               { return nil }
func (c *endlessCaller) SetReadDeadline(time.Time) error { return nil }

func (c *endlessCaller) Read([]byte) (int, error) {
	time.Sleep(c.pause)
	c.sent += 1000
	return 1000, nil
}

func TestLingeringEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		s.life, s.endLife = context.WithCancel(t.Context())
		lingers := func(c *endlessCaller) time.Duration {
			began := time.Now()
			s.linger(c, nil, 1_000_000)
			return time.Since(began)
		}
		fast := &endlessCaller{}
		lingers(fast)
		require.Equal(t, 1_000_000, fast.sent)
		require.Equal(t, lingerTime, lingers(&endlessCaller{pause: 100 * time.Millisecond}))
		s.endLife()
		require.Equal(t, lingerPause, lingers(&endlessCaller{pause: 100 * time.Millisecond}))
	})
}
