package listen

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (s *FastConn) idle() bool { return s.state.Load() == fastIdle }

func readBody(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	return string(body)
}

func TestTheDeadlineOfABodyDoesNotApplyToTheNextRequest(t *testing.T) {
	entered := make(chan struct{})
	c, s := connect(t, respondWith(func(r *http.Request) string {
		close(entered)
		return readBody(r)
	}), head("PUT", "/v1/kv/a", "Content-Length: 2")+"a")
	<-entered
	c.send("b")
	require.Equal(t, "ab", c.receive())
	eventually(t, s.idle)
	require.Greater(t, time.Until(s.readBy), time.Minute)
}

func TestShortAndLongResponsesEachTakeOneWrite(t *testing.T) {
	sizes := map[string]int{"/v1/kv/short": 1, "/v1/kv/long": 32 << 10}
	c, s := connect(t, respondWith(func(r *http.Request) string { return strings.Repeat("v", sizes[r.URL.Path]) }), "")
	for path, size := range sizes {
		require.Len(t, c.get(path), size)
	}
	require.NoError(t, c.Close())
	eventually(t, func() bool { return s.srv.OnFastPath() == 0 }) // its goroutine has ended
	require.Equal(t, 2, s.out.writes)
}
