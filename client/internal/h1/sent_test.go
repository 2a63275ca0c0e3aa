package h1

import (
	"io"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// seal counts a write that began before it. A later write sends nothing and is not counted.
func TestSealRejectsLaterWritesAndCountsWritesInProgress(t *testing.T) {
	c := &countedConn{}
	c.begun.Add(1) // a write in progress
	require.EqualValues(t, 1, c.seal())
	_, err := c.Write([]byte("x"))
	require.Error(t, err) // instead of a panic, because the connection below is nil
	s := &SendTracker{conns: []*countedConn{c}, before: []int64{1}}
	require.True(t, s.NothingSent())
	s.before[0] = 0
	require.False(t, s.NothingSent())
	require.False(t, (&SendTracker{blind: true}).NothingSent())
	require.True(t, (&SendTracker{}).NothingSent())
}

// If OnConn refuses a connection of the Transport, nothing is sent, and the tracker knows that.
func TestTransportSendsNothingIfOnConnReturnsFalse(t *testing.T) {
	s := serveScript(t, []string{fine, fine})
	transport := NewTransport(t.Context(), Config{PerNode: 2})
	defer transport.CloseIdleConnections()
	for _, agreed := range []bool{false, true, false, true} { // over a new connection, and over an idle one
		tracker := &SendTracker{OnConn: func() bool { return agreed }}
		text := strconv.FormatBool(agreed)
		req, err := http.NewRequestWithContext(tracker.Watch(t.Context()), http.MethodPost, "http://"+s.address, NewBody([]byte(text)))
		require.NoError(t, err)
		resp, err := transport.RoundTrip(req)
		require.Equal(t, !agreed, tracker.Refused())
		if !agreed {
			require.Error(t, err)
			require.True(t, tracker.NothingSent())
			continue
		}
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, text, <-s.requests)
	}
}
