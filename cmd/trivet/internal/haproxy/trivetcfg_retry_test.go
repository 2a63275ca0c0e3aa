package haproxy

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// HAProxy cannot drop an abandoned write that is larger than its buffer, so it must retry while the caller still waits.
func TestALargeWriteLeavesASilentMemberBeforeItsCallerGivesUp(t *testing.T) {
	// HAProxy's wait for an incomplete body stands in for the caller's deadline. Both timers then
	// run on one clock and one thread, so their order does not depend on the machine's speed.
	p := startMemberProxy(t, proxyOptions{
		keepRetries: true,
		edits:       append([]string{"wait-for-body time 5m", "wait-for-body time 1s"}, singleThread...),
	})
	p.until("every member is up", func() bool {
		return slices.Equal(p.stats("trivet/n", "status")[:3], []string{"UP", "UP", "UP"})
	})
	var silenced atomic.Bool
	connecting := make(chan struct{})
	silenceFirst := func() {
		if silenced.CompareAndSwap(false, true) {
			close(connecting)
			<-t.Context().Done()
		}
	}
	p.beforeHandshake.Store(&silenceFirst)

	body := strings.Repeat("x", 20000)
	writer := p.send("PUT /v1/kv/large", fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body))
	await(t, connecting)
	require.Equal(t, 408, p.status(p.send("PUT /v1/kv/deadline", "Content-Length: 1\r\n\r\n")))

	retries := p.counter("trivet/BACKEND", "wredis") + p.counter("trivet/BACKEND", "wretr")
	require.Positive(t, retries, "the write still waits for the silent member at the caller's deadline")
	require.Equal(t, 200, p.status(writer))
	require.EqualValues(t, 1, p.arrived.Load())
}
