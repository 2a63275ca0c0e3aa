package client

import (
	"context"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWatchesThatWaitedForAConnectionStartTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s := newStreams(ctx, Config{})
		defer s.close()
		n := &node{Base: &url.URL{Scheme: "http", Host: "member:7071"}}
		connected, err := s.turn(ctx, n)
		require.NoError(t, err)
		started := make(chan error, 10)
		for range cap(started) {
			go func() {
				_, err := s.turn(ctx, n) // its response never comes
				started <- err
			}()
		}
		synctest.Wait()
		require.Empty(t, started, "only the first watch may connect")

		nc, _ := net.Pipe()
		_, err = s.track(nc, "member:7071")
		require.NoError(t, err)
		n.HTTP2.Store(http2Proven)
		connected()
		for range cap(started) {
			require.NoError(t, <-started)
		}
	})
}
