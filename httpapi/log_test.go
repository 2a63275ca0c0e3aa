package httpapi

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/media"
	"trivet/internal/logstream"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// applyLog applies the entries of a response to a store, and returns the header and the index after the last
// one.
func applyLog(t *testing.T, s *store.Store, body io.Reader) (logstream.Header, uint64) {
	t.Helper()
	r, err := logstream.NewReader(body)
	require.NoError(t, err)
	next := r.Header().First
	for {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			return r.Header(), next
		}
		require.NoError(t, err)
		require.Equal(t, logstream.Command, e.Kind)
		require.EqualValues(t, e.Index, e.At.UnixMilli())
		entry := &trivetpb.Entry{}
		require.NoError(t, entry.UnmarshalVT(append([]byte{}, e.Data...)))
		_, err = s.Apply(e.Index, entry)
		require.NoError(t, err)
		next = e.Index + 1
	}
}

func TestLogEndpointReturnsEntriesStartingAtTheRequestedIndex(t *testing.T) {
	node := newSoloNode()
	node.keepsLog = true
	node.put(t, "a", "1", "a", "3")
	d := openDoor(t, node, Config{})
	copied := store.New()
	r := d.do("GET", "/v1/log?from_index=1", "")
	require.Equal(t, 200, r.status)
	require.Equal(t, media.OctetStream, r.header.Get("Content-Type"))
	require.Equal(t, "linearizable", r.header.Get("Trivet-Consistency"))
	header, next := applyLog(t, copied, strings.NewReader(r.body))
	require.Equal(t, logstream.Header{Cluster: "c-test", First: 1}, header)
	require.EqualValues(t, 4, next)
	require.Equal(t, node.data.Stats(), copied.Stats())
	require.Positive(t, node.logsPaced.Load(), "Pace has rests that are too long for the log")

	// Without an index it begins with what comes next.
	header, next = applyLog(t, copied, strings.NewReader(d.do("GET", "/v1/log", "").body))
	require.EqualValues(t, 4, header.First)
	require.EqualValues(t, 4, next)
	require.Equal(t, 200, d.do("GET", "/v1/log?from_index=4", "").status)
	require.Contains(t, d.do("GET", "/v1/log?from_index=5", "").requireProblem(t, trivetpb.Code_FUTURE_REVISION).Detail, "ends at entry 3")
	node.mu.Lock()
	node.logFirst = 3
	node.mu.Unlock()
	require.Contains(t, d.do("GET", "/v1/log?from_index=2", "").requireProblem(t, trivetpb.Code_COMPACTED).Detail, "entry 2 has been compacted")
	require.Equal(t, 410, d.do("HEAD", "/v1/log?from_index=2", "").status)
	require.Equal(t, 200, d.do("HEAD", "/v1/log?from_index=3", "").status)
	for _, query := range []string{"from_index=0", "from_index=x", "wait=61s", "wait=-1s", "follow=true"} {
		d.do("GET", "/v1/log?"+query, "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	}

	require.True(t, d.srv.logs.Take("", maxLogs))
	d.do("GET", "/v1/log", "").requireProblem(t, trivetpb.Code_OVERLOADED)
	d.srv.logs.Release("", maxLogs)
}

// A response is limited in size, and the next one continues where it ended.
func TestLogResponsesAreLimitedInSizeAndCanBeResumed(t *testing.T) {
	node := newSoloNode()
	node.keepsLog = true
	for i := range 20 {
		node.put(t, "k"+itoa(i), noise(1<<20, i))
	}
	d := openDoor(t, node, Config{})
	copied, next := store.New(), uint64(1)
	for _, most := range []uint64{18, 22} {
		_, next = applyLog(t, copied, strings.NewReader(d.do("GET", "/v1/log?from_index="+itoa(int(next)), "").body))
		require.Equal(t, most, next)
	}
	require.Equal(t, node.data.Stats(), copied.Stats())
}

// follow opens a streaming response.
func (d *door) follow(headers ...string) *logstream.Reader {
	d.t.Helper()
	req, err := http.NewRequest("GET", "http://"+d.addr+"/v1/log?wait=1m", nil)
	require.NoError(d.t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	resp, err := d.client.Do(req)
	require.NoError(d.t, err)
	d.t.Cleanup(func() { resp.Body.Close() })
	r, err := logstream.NewReader(resp.Body)
	require.NoError(d.t, err)
	return r
}

func TestLogLongPollDeliversNewEntries(t *testing.T) {
	node := newSoloNode()
	node.keepsLog = true
	admin := node.withToken(t, 1, &trivetpb.APIToken{Name: "admin", Admin: true})
	d := openDoor(t, node, Config{RequireToken: true})
	r := d.follow(admin)
	for i := range 3 {
		node.put(t, "k", itoa(i))
		e, err := r.Next()
		require.NoError(t, err)
		require.Contains(t, string(e.Data), itoa(i))
	}
	require.EqualValues(t, 1, d.srv.logs.Used())
	require.EqualValues(t, 0, d.srv.inFlight.Used(), "it takes a slot from short requests")

	// A revoked token sees no later entry.
	node.revoke(t, admin)
	node.put(t, "k", "secret")
	_, err := r.Next()
	require.ErrorIs(t, err, io.EOF)

	// The stream does not delay a shutdown.
	r = d.follow(node.withToken(t, 2, &trivetpb.APIToken{Name: "admin", Admin: true}))
	stopped := make(chan error, 1)
	go func() { stopped <- d.srv.Shutdown(t.Context()) }()
	_, err = r.Next()
	require.ErrorIs(t, err, io.EOF)
	require.NoError(t, <-stopped)
	require.Eventually(t, func() bool { return d.srv.logs.Used() == 0 }, waitAtMost, time.Millisecond)
}

// A caller that reads nothing for too long is cut off.
func TestUnreadLogResponseIsAbortedAfterWriteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		node.keepsLog = true
		for i := range 16 {
			node.put(t, "k"+itoa(i), noise(1<<20, i))
		}
		d := openVirtualDoor(t, node, Config{WriteTimeout: 50 * time.Millisecond})
		c := d.dial()
		c.send("GET /v1/log?from_index=1&wait=1m HTTP/1.1\r\nHost: x\r\n\r\n")
		resp, err := http.ReadResponse(c.in, &http.Request{Method: "GET"})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return d.srv.logs.Used() == 0 }, waitAtMost, waitStep)
		_, err = io.Copy(io.Discard, resp.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		resp.Body.Close()
	})
}
