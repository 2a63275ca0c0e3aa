package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"trivet/httpapi/internal/encode"
)

// writesRecorder is a ResponseWriter that records each write and its time.
type writesRecorder struct {
	http.ResponseWriter
	mu     sync.Mutex
	writes []timedWrite
}

type timedWrite struct {
	at   time.Time
	text string
}

func (r *writesRecorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, timedWrite{time.Now(), string(b)})
	return len(b), nil
}

// take returns what was written since the last time.
func (r *writesRecorder) take() []timedWrite {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	writes := r.writes
	r.writes = nil
	return writes
}

// openRecorded opens n identical in-process watches in virtual time, and returns once they are idle.
func openRecorded(t *testing.T, node *soloNode, n int, query string) (*Server, []*writesRecorder) {
	srv, err := New(node, Config{ProgressInterval: time.Hour})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		wg.Wait()
		require.NoError(t, srv.Close())
	})
	watches := make([]*writesRecorder, n)
	for i := range watches {
		watches[i] = &writesRecorder{ResponseWriter: httptest.NewRecorder()}
		r := httptest.NewRequestWithContext(ctx, "GET", "/v1/watch?"+query, nil)
		wg.Go(func() { srv.ServeHTTP(watches[i], r) })
	}
	synctest.Wait()
	return srv, watches
}

func timesOf(writes []timedWrite) (times []time.Time) {
	for _, w := range writes {
		times = append(times, w.at)
	}
	return times
}

func counted(t *testing.T, c prometheus.Counter) float64 {
	t.Helper()
	all := prometheus.NewRegistry()
	require.NoError(t, all.Register(c))
	families, err := all.Gather()
	require.NoError(t, err)
	return families[0].Metric[0].Counter.GetValue()
}

// Watches that share a range pause between writes, and delay events by at most one pause. An event after an
// idle period is sent immediately.
func TestWatchesOfOneRangeCoalesceEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, pause = 8, 8 * pausePerWatch
		node := newSoloNode()
		srv, watches := openRecorded(t, node, n, "")
		for _, w := range watches {
			require.Contains(t, w.take()[0].text, `"synced"`)
		}
		for range 3 {
			time.Sleep(pause) // a quiet time
			start := time.Now()
			node.put(t, "k", "alone")
			for _, w := range watches {
				got := w.take()
				require.Len(t, got, 1)
				require.Equal(t, start, got[0].at, "held back for nothing")
			}
		}
		const puts, every = 1000, pause / 20
		before := counted(t, srv.metrics.http.writes)
		time.Sleep(every / 2) // what comes at the very end of a pause may count either way
		start := time.Now()
		for i := range puts {
			node.put(t, "k", fmt.Sprint("put ", i))
			time.Sleep(every)
		}
		time.Sleep(pause)
		var first []timedWrite
		written := 0
		for _, w := range watches {
			got := w.take()
			written += len(got)
			if first == nil {
				first = got
			}
			require.Equal(t, timesOf(first), timesOf(got), "at other times")
		}
		require.LessOrEqual(t, len(first), int(puts*every/pause)+2)
		require.EqualValues(t, written, counted(t, srv.metrics.http.writes)-before)
		i := 0
		for _, w := range first {
			for line := range strings.Lines(w.text) {
				require.Contains(t, line, fmt.Sprintf(`"put %d"`, i))
				require.LessOrEqual(t, w.at.Sub(start.Add(time.Duration(i)*every)), time.Duration(pause))
				i++
			}
		}
		require.Equal(t, puts, i)
		// The watches are idle again, with no delayed events.
		time.Sleep(pause)
		at := time.Now()
		node.put(t, "k", "alone")
		require.Equal(t, at, watches[0].take()[0].at)
	})
}

func TestWatchCoalescingDelayIsReportedToTheRaftNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		openRecorded(t, node, 8, "")
		time.Sleep(maxWatchPause)
		for _, want := range []time.Duration{0, 7 * pausePerWatch} {
			node.put(t, "k", "v")
			synctest.Wait()
			require.Equal(t, want, node.paused)
			time.Sleep(pausePerWatch)
		}
	})
}

// A sole watch gets each change immediately.
func TestSoleWatchOfARangeGetsEventsWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		_, watches := openRecorded(t, node, 1, "key=k")
		watches[0].take()
		for i := range 100 {
			at := time.Now()
			node.put(t, "k", fmt.Sprint(i))
			got := watches[0].take()
			require.Len(t, got, 1)
			require.Equal(t, at, got[0].at)
			time.Sleep(pausePerWatch / 10)
		}
	})
}

// History is replayed without pauses, however many watches share the range.
func TestWatchReplaysHistoryWithoutCoalescingDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newSoloNode()
		for range 20 {
			node.put(t, "k", strings.Repeat("v", encode.SpillBytes/4))
		}
		start := time.Now()
		_, watches := openRecorded(t, node, 50, "from_revision=2")
		for _, w := range watches {
			got := w.take()
			require.Greater(t, len(got), 4)
			require.Equal(t, start, got[len(got)-1].at)
			require.Contains(t, got[len(got)-1].text, `"synced"`)
		}
	})
}

// When the server or node stops, delayed events are sent immediately, before the final frame.
func TestWatchFlushesDelayedEventsBeforeItEnds(t *testing.T) {
	for name, stop := range map[string]func(*soloNode, *Server){
		"server stops": func(_ *soloNode, srv *Server) { _ = srv.Shutdown(context.Background()) },
		"node fails":   func(n *soloNode, _ *Server) { n.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := newSoloNode()
				srv, watches := openRecorded(t, node, 4, "")
				time.Sleep(10 * pausePerWatch)
				node.put(t, "k", "at once")
				for _, w := range watches {
					require.Contains(t, w.take()[1].text, "at once")
				}
				// Write more than fits into one chunk.
				for range 5 {
					node.put(t, "k", strings.Repeat("v", encode.SpillBytes/2))
				}
				node.put(t, "k", "held back")
				for _, w := range watches {
					require.Empty(t, w.take())
				}
				at := time.Now()
				stop(node, srv)
				for _, w := range watches {
					var all bytes.Buffer
					for _, got := range w.take() {
						require.Equal(t, at, got.at)
						all.WriteString(got.text)
					}
					require.Regexp(t, `(?s)held back.*"type":"error"`, all.String())
				}
			})
		})
	}
}
