package listen

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A distant client acknowledges the response's first byte late. This one does not acknowledge it in time because
// an earlier response has filled its receive buffer.
func TestHalfClosedClientThatAcknowledgesLateIsServed(t *testing.T) {
	attempt := func() (abandoned, canceled bool) {
		var s *FastConn
		halfClosed, checked := make(chan struct{}), make(chan struct{})
		long := strings.Repeat("a", 256<<10)
		c, s := connect(t, respondWith(func(r *http.Request) string {
			<-halfClosed
			if r.Method == http.MethodGet {
				return long
			}
			defer close(checked)
			s.conn.stale.Store(true)
			abandoned = s.conn.Abandoned()
			canceled = r.Context().Err() != nil
			return "done"
		}), "")
		c.send(head("GET", "/v1/kv/a") + withBody("PUT", "/v1/kv/a", "v"))
		require.NoError(t, c.CloseWrite())
		eventually(t, func() bool { _, closed := queuedState(s.conn.socket()); return closed })
		close(halfClosed)
		<-checked
		require.Equal(t, long, c.receive())
		require.Equal(t, "done", c.receive())
		return abandoned, canceled
	}
	// On a busy machine, the disconnect check may run before or after Abandoned, so one attempt must avoid it.
	for range 20 {
		abandoned, canceled := attempt()
		require.False(t, abandoned)
		if !canceled {
			return
		}
	}
	t.Fatal("the disconnect check canceled the request while Abandoned waited")
}
