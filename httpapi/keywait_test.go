package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// later sends a long poll, and returns once it is waiting.
func (d *door) later(target string) <-chan response {
	d.t.Helper()
	done := make(chan response, 1)
	watchers := d.node.data.Watchers()
	go func() {
		resp, err := d.client.Get("http://" + d.addr + target)
		if err == nil {
			done <- d.read("GET", resp)
		}
		close(done)
	}()
	require.Eventually(d.t, func() bool { return d.node.data.Watchers() > watchers }, waitAtMost, waitStep)
	return done
}

func TestLongPollReturnsWhenTheKeyChanges(t *testing.T) {
	node := newSoloNode()
	node.put(t, "k", "1", "other", "x")
	d := openDoor(t, node, Config{})

	r := d.do("GET", "/v1/kv/k?wait_revision=0", "")
	require.Equal(t, "1", r.body, "it was not there at revision 0")
	require.Equal(t, "3", r.header.Get("Trivet-Revision"))
	require.Equal(t, "1", d.do("GET", "/v1/kv/k?wait_revision=1", "").body)

	waits := d.later("/v1/kv/k?timeout=60s&wait_revision=3")
	node.put(t, "other", "y", "k/1", "z")
	require.Equal(t, http.StatusNotModified, d.do("GET", "/v1/kv/k?timeout=1ms&wait_revision=3", "").status)
	select {
	case r := <-waits:
		t.Fatalf("another key has changed, and it answers %d", r.status)
	default:
	}
	node.put(t, "k", "2")
	r = <-waits
	require.Equal(t, 200, r.status)
	require.Equal(t, "2", r.body)
	require.Equal(t, "6", r.header.Get("Trivet-Revision"))
	require.Equal(t, "bounded", r.header.Get("Trivet-Consistency"), "the proof is from before the wait")

	waits = d.later("/v1/kv/k?timeout=60s&wait_revision=6")
	require.Equal(t, 200, d.do("DELETE", "/v1/kv/k", "").status)
	r = <-waits
	require.Equal(t, 404, r.status, "a deletion is a change")
	require.Equal(t, "7", r.header.Get("Trivet-Revision"))
	require.Equal(t, 404, d.do("GET", "/v1/kv/k?wait_revision=6", "").status, "it was there at revision 6")

	waits = d.later("/v1/kv/k?timeout=60s&wait_revision=7")
	node.put(t, "k", "3")
	require.Equal(t, "3", (<-waits).body)

	d.do("GET", "/v1/kv/k?wait_revision=7&revision=7", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	d.do("GET", "/v1/kv/k?wait_revision=-1", "").requireProblem(t, trivetpb.Code_BAD_REQUEST)
	require.Zero(t, node.data.Watchers())
	require.Zero(t, d.srv.watching.Used())
}

// Long polls take no slots from short requests, and have their own limit.
func TestKeyLongPollsAreLimitedSeparatelyFromShortRequests(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{MaxRequests: 1, MaxWatchers: 2})
	one, two := d.later("/v1/kv/k?timeout=60s&wait_revision=1"), d.later("/v1/kv/k?timeout=60s&wait_revision=1")
	d.do("GET", "/v1/kv/k?wait_revision=1", "").requireProblem(t, trivetpb.Code_OVERLOADED)
	require.Equal(t, 201, d.do("PUT", "/v1/kv/k", "1").status)
	require.Equal(t, "1", (<-one).body)
	require.Equal(t, "1", (<-two).body)
}

// A member that stops does not wait for long polls.
func TestShutdownEndsAKeyLongPollWithADrainingError(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	waits := d.later("/v1/kv/k?timeout=60s&wait_revision=1")
	d.shutDown()
	r := <-waits
	r.requireProblem(t, trivetpb.Code_DRAINING)
}
