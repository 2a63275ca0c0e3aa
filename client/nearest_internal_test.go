package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Reads are spread over the near nodes only. A node with more reads in flight than the next one
// gets none.
func TestReadsGoToTheNearestNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var urls []*url.URL
		for i := range 4 {
			urls = append(urls, &url.URL{Scheme: "http", Host: fmt.Sprint("n", i)})
		}
		m := newMembers(urls)
		picked := func() map[string]int {
			counts := map[string]int{}
			for range 120 {
				counts[m.order(false)[0].base.Host]++
			}
			return counts
		}
		require.Len(t, picked(), 4, "of which nothing is known")
		for i, d := range []time.Duration{10, 12, 25, 80} {
			for range 20 {
				m.endpoints[i].noteLatency(d * time.Millisecond)
			}
		}
		require.Equal(t, map[string]int{"n0": 40, "n1": 40, "n2": 40}, picked())
		require.Equal(t, 3, m.batchNodes(false))
		require.Equal(t, 1, m.batchNodes(true))

		m.endpoints[1].inFlight.Add(1)
		require.Zero(t, picked()["n1"])
		m.endpoints[1].inFlight.Add(-1)

		// A node that has failed is avoided, for longer each time.
		for _, span := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			m.avoid(m.endpoints[0])
			time.Sleep(span - time.Millisecond)
			require.Zero(t, picked()["n0"])
			time.Sleep(2 * time.Millisecond)
			require.NotZero(t, picked()["n0"])
		}
		m.trust(m.endpoints[0])

		// The timeout is many times as long as the node usually takes.
		require.Equal(t, minReadTimeout, m.timeoutFor(m.endpoints[0], false, batchTimeout))
		require.Equal(t, batchTimeout, m.timeoutFor(m.endpoints[0], true, batchTimeout), "a write")
		require.Equal(t, 500*time.Millisecond, m.timeoutFor(m.endpoints[2], false, batchTimeout))
		require.Equal(t, 2*batchTimeout, m.timeoutFor(m.endpoints[0], false, 2*batchTimeout), "a later round")

		// After a while the distant node is tried again.
		time.Sleep(maxLatencyAge)
		for i, d := range []time.Duration{10, 12, 25} {
			m.endpoints[i].noteLatency(d * time.Millisecond)
		}
		require.NotZero(t, picked()["n3"])
		m.endpoints[3].noteLatency(80 * time.Millisecond)
		require.Zero(t, picked()["n3"])
	})
}

// A node that was slow once gets reads again after a second. One that is always slow gets them more
// and more rarely.
func TestOneSlowAnswerDoesNotMakeANodeDistant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers([]*url.URL{{Host: "near"}, {Host: "paused"}, {Host: "far"}})
		asked := map[string]int{}
		readFor := func(d time.Duration) {
			clear(asked)
			for began := time.Now(); time.Since(began) < d; {
				n := m.order(false)[0]
				took := time.Millisecond
				if n.base.Host == "far" {
					took = 80 * time.Millisecond
				}
				time.Sleep(took)
				n.noteLatency(took)
				asked[n.base.Host]++
			}
		}
		readFor(time.Minute)
		require.InDelta(t, asked["near"], asked["paused"], 10)
		require.InDelta(t, 7, asked["far"], 1, "after 1, 2, 4 seconds and so on")

		m.endpoints[1].noteLatency(100 * time.Millisecond)
		readFor(900 * time.Millisecond)
		require.Zero(t, asked["paused"])
		readFor(time.Second)
		require.Greater(t, asked["paused"], 400)
	})
}

// A request that waits for a lock gets no answer while the lock is held. If its caller gives up,
// that says nothing about the node, however often it happens.
func TestWaitsForALockDoNotMakeANodeLookSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOver(t, func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := c.Lock(ctx, "held")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			cancel()
		}
		for _, n := range c.members.endpoints {
			require.Zero(t, n.failures.Load(), n.base.Host)
		}
		require.NoError(t, c.Close())
	})
}

// Batches of reads that follow each other stay at one node, and over time all near nodes get their share. They leave a node that is busy,
// has failed or is far.
func TestBatchesOfReadsStayAtANodeForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers([]*url.URL{{Scheme: "http", Host: "n0"}, {Scheme: "http", Host: "n1"}, {Scheme: "http", Host: "n2"}})
		next := func() *node {
			n := m.orderStaying(false, true, confirmedRead)[0]
			n.noteLatency(time.Millisecond)
			return n
		}
		for range m.endpoints {
			next() // so that all are measured
		}
		young := map[*node]bool{next(): true, next(): true, next(): true}
		require.Len(t, young, 3, "a new client does not stay")

		const batches, every = 30_000, 10 * time.Millisecond
		counts, moves := map[*node]int{}, 0
		var at *node
		for range batches {
			time.Sleep(every)
			if n := next(); n != at {
				at, moves = n, moves+1
			}
			counts[at]++
		}
		require.Less(t, moves, batches/10)
		for _, n := range m.endpoints {
			require.InEpsilon(t, batches/3, counts[n], 0.3)
		}

		m.stay.until += int64(time.Hour)
		at.inFlight.Add(1)
		require.Len(t, map[*node]bool{at: true, next(): true, next(): true, next(): true}, 3, "the other two")
		at.inFlight.Add(-1)
		require.Same(t, at, next())
		at.avoidUntil.Store(m.stay.until)
		require.NotSame(t, at, next())

		at, m.stay.until = m.stay.at, m.stay.until+int64(time.Hour)
		at.noteLatency(time.Second)
		for _, n := range m.endpoints {
			n.avoidUntil.Store(0)
		}
		require.NotSame(t, at, next())
	})
}

// A client that was idle has no latencies any more. It measures all nodes before it stays at one.
func TestReadsDoNotStayAtAFarNodeAfterARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMembers([]*url.URL{{Scheme: "http", Host: "n0"}, {Scheme: "http", Host: "n1"}, {Scheme: "http", Host: "n2"}})
		for range 20 {
			time.Sleep(2 * maxLatencyAge)
			far := 0
			for range 50 {
				n, took := m.orderStaying(false, true, confirmedRead)[0], time.Millisecond
				if n != m.endpoints[0] {
					far, took = far+1, 30*time.Millisecond
				}
				time.Sleep(took)
				n.noteLatency(took)
			}
			require.LessOrEqual(t, far, 2)
		}
	})
}
