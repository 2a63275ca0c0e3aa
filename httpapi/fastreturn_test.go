package httpapi

import (
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// ineligibleRequests are ordinary requests that only net/http serves.
var ineligibleRequests = []string{
	withBody("POST", "/v1/sessions", "{}"),
	head("GET", "/v1/locks/l"),
	head("GET", "/v1/queues/a%20b"),
	head("GET", "/v1/unknown"),
	head("HEAD", "/v1/kv/a"),
	head("GET", "/v1/kv/a", "Cookie: a=b"),
	withBody("PUT", "/v1/kv/large", strings.Repeat("v", 300<<10)),
	head("PUT", "/v1/kv/a", "Transfer-Encoding: chunked") + "2\r\nab\r\n0\r\n\r\n",
}

func TestConnectionReturnsToTheFastPath(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	c := d.dial()
	for _, request := range ineligibleRequests {
		method, _, _ := strings.Cut(request, " ")
		c.send(request)
		c.receive(method)
		require.Zero(t, d.fast(), "%.40q", request)
		// net/http keeps a request that arrives before it has finished with the previous one.
		for gets := 0; d.fast() == 0; gets++ {
			require.Less(t, gets, 1000, "%.40q", request)
			c.send(head("GET", "/v1/kv/missing"))
			require.Equal(t, http.StatusNotFound, c.receive("GET").status)
		}
	}
	require.EqualValues(t, 1, d.srv.conns.Open())
	require.NoError(t, c.Close())
	require.Eventually(t, func() bool { return d.srv.conns.Open() == 0 }, waitAtMost, waitStep)
}

// Requests are pipelined and split at random, while their connection moves between the fast path and net/http.
func TestMovingConnectionServesEachRequestOnceAndInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	c := openDoor(t, newSoloNode(), Config{}).dial()
	sum := 0
	for range 500 {
		var requests string
		count := 1 + r.IntN(3)
		for range count {
			requests += []string{
				head("POST", "/v1/kv/n?add=1"), "\r\n" + head("POST", "/v1/kv/n?add=1"), head("POST", "/v1/kv/n?add=1", "Cookie: a=b"),
			}[r.IntN(3)]
		}
		cut := min(r.IntN(3*len(requests)), len(requests))
		c.send(requests[:cut])
		c.send(requests[cut:])
		for range count {
			sum++
			require.Regexp(t, `"value":`+strconv.Itoa(sum)+`\b`, c.receive("POST").body)
		}
	}
}
