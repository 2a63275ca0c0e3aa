//go:build linux

package sdk

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
)

// atOnce runs n commands concurrently. All must succeed.
func (w *world) atOnce(s *subject, n int, command func(i int) Command) error {
	var group errgroup.Group
	for i := range n {
		group.Go(func() error { _, err := s.Do(w.ctx, command(i)); return err })
	}
	return group.Wait()
}

// retainedBytes returns the size of the results that the cluster keeps for retries.
func (w *world) retainedBytes(ctx context.Context) float64 {
	token, err := os.ReadFile(w.path("certs/admin/token"))
	require.NoError(w, err)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, w.urls[w.leader]+"/metrics", nil)
	require.NoError(w, err)
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	response, err := (&http.Transport{TLSClientConfig: w.tls.Clone(), DisableKeepAlives: true}).RoundTrip(request)
	require.NoError(w, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(w, err)
	match := regexp.MustCompile(`(?m)^trivet_remembered_answer_bytes (.*)`).FindSubmatch(metrics)
	require.NotNil(w, match, response.Status)
	n, err := strconv.ParseFloat(string(match[1]), 64)
	require.NoError(w, err)
	return n
}

// All clients share the cluster's room for results, so an idle one must not hold a large result until its session expires.
func TestIdleClientsRetainNoLargeResults(t *testing.T) {
	const valueBytes = 40_000
	w := newWorld(t, false)
	_, err := w.admin.Put(w.ctx, "large", []byte(strings.Repeat("x", valueBytes)), client.WithTTL(time.Hour))
	require.NoError(t, err)
	for _, language := range []Language{TypeScript, Python} {
		w.startIdle(language, w.endpoints(w.leader))
	}
	w.each(func(s *subject) error {
		return w.atOnce(s, 32, func(int) Command { return Command{Op: "touch", Key: "large"} })
	})
	beforeExpiry, cancel := context.WithTimeout(w.ctx, 90*time.Second)
	defer cancel()
	w.eventually("the results to be released", func() bool { return w.retainedBytes(beforeExpiry) < valueBytes })
}

// Each write takes a second, even in a batch, and twice as many arrive as a client has slots for. Their callers cancel them instead of giving a timeout.
func TestOverloadWithCancellation(t *testing.T) {
	const perSecond, seconds, limit = 64, 20, 4 * time.Second
	w := newWorld(t, false)
	var sent sync.Map
	p := w.intercept(func(r *http.Request) {
		var work time.Duration
		for _, op := range operations(r) {
			if strings.HasPrefix(op.Key, "slow-") {
				sent.Store(op.Key, true)
				work += time.Second
			}
		}
		time.Sleep(work)
	})
	for _, language := range []Language{TypeScript, Python} {
		w.startIdle(language, []string{p.url})
	}
	w.each(func(s *subject) error {
		var calls sync.WaitGroup
		var served, unsent, wasted atomic.Int64
		for i, began := 0, time.Now(); i < perSecond*seconds; i++ {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / perSecond)))
			calls.Go(func() {
				key := fmt.Sprint("slow-", s.name, i)
				_, err := s.Do(w.ctx, Command{Op: "add", Key: key, CancelMS: limit.Milliseconds()})
				switch _, wasSent := sent.Load(key); {
				case i < perSecond*8 || i >= perSecond*(seconds-4): // the queue is filling or draining
				case err == nil:
					served.Add(1)
				case wasSent:
					wasted.Add(1)
				default:
					unsent.Add(1)
				}
			})
		}
		calls.Wait()
		counts := fmt.Sprintf("%d served, %d canceled unsent, %d canceled in flight", served.Load(), unsent.Load(), wasted.Load())
		if served.Load() == 0 || wasted.Load() > unsent.Load() {
			return fmt.Errorf("the excess did not fail unsent: %s", counts)
		}
		w.Logf("%s: %s", s.name, counts)
		return nil
	})
}

func TestUpdatesOfOneKeyTakeTurns(t *testing.T) {
	const updates = 100
	w := newWorld(t, false)
	w.start(w.endpoints(w.leader), longTTL)
	w.each(func(s *subject) error {
		return w.atOnce(s, updates, func(int) Command { return Command{Op: "update", Key: "updated/" + s.name} })
	})
	for _, s := range w.subjects {
		state, err := s.Do(w.ctx, Command{Op: "state"})
		require.NoError(t, err)
		require.LessOrEqual(t, state.Updates, 2*updates, "%s: calls of the function", s.name)

		_, err = s.Do(w.ctx, Command{Op: "update", Key: "updated/" + s.name, Value: "nested"})
		require.ErrorContains(t, err, "updated/"+s.name, "a nested update of the key is refused instead of waiting for its caller")
		n, _ := w.value("updated/" + s.name)
		require.Equal(t, updates, n, s.name)
	}
}
