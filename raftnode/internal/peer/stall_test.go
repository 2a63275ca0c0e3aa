package peer

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// The peer reads nothing, and the queue fills before any request has been pending long enough to close the connection.
func TestCallOnAFullQueueEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		s := &stream{conn: near, w: newFrameWriter(near), silence: time.Second, pending: map[uint64]chan<- Response{}}
		defer s.w.end()
		defer near.Close()
		for range sendQueue + 1 {
			call, err := s.begin(t.Context(), &trivetpb.PeerRequest{}, nil)
			require.NoError(t, err)
			call.Drop()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		began := time.Now()
		_, err := (&client{stream: s}).call(ctx, &trivetpb.PeerRequest{})
		require.ErrorIs(t, err, ErrNotSent)
		require.Equal(t, 2*time.Second, time.Since(began)) // virtual
		require.True(t, s.ended, "the silent connection is closed")
	})
}

func TestIncomingStreamTimesOutOnlyIfARequestStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		s, b := newServedStream(near, time.Second), make([]byte, 1)
		go func() {
			for range 10 {
				time.Sleep(900 * time.Millisecond) // virtual
				far.Write([]byte{1})
			}
			far.Read(make([]byte, 1))
			time.Sleep(time.Hour) // virtual: idle between requests
			far.Write([]byte{2})
		}()
		for i := range 11 {
			_, err := s.Read(b)
			require.NoError(t, err)
			if i == 9 {
				_, err = s.Write(b)
				require.NoError(t, err)
			}
		}
		_, err := s.Read(b)
		require.ErrorContains(t, err, "timeout")
		_, err = far.Write(b)
		require.Error(t, err, "it is closed")
	})
}
