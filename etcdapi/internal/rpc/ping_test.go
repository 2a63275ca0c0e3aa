package rpc

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

func TestEveryPingIsAnsweredAndFrequentOnesLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		o, frames := &outbox{nc: near}, http2.NewFramer(nil, far)
		locked := func(f func()) {
			o.mu.Lock()
			defer o.mu.Unlock()
			f()
		}
		ping := func(n byte) { locked(func() { o.ping([8]byte{n}) }) }
		answered := func(n byte) time.Duration {
			began := time.Now()
			f, err := frames.ReadFrame()
			require.NoError(t, err)
			require.True(t, f.(*http2.PingFrame).IsAck())
			require.Equal(t, [8]byte{n}, f.(*http2.PingFrame).Data)
			return time.Since(began)
		}
		ping(1)
		require.Zero(t, answered(1))
		ping(2)
		require.Equal(t, pingPause, answered(2))
		ping(3)
		ping(4)
		require.Zero(t, answered(3)+answered(4), "only one waits")

		ping(5)
		s := &stream{}
		go locked(func() { o.data(s, newMessage()) })
		require.Zero(t, answered(5), "a window is used up")
		ping(6)
		require.Zero(t, answered(6))
		locked(func() {
			s.ended = true
			s.grow()
		})
	})
}
