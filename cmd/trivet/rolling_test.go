package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

// TestRollingRestart restarts the members one at a time under load. No request may fail, be lost or be applied
// twice. `make rolling` runs several rounds, and with BINARY_OLD and BINARY_NEW the first is an upgrade. ORDER
// is leader-first or leader-last; the default is n1, n2, n3.
func TestRollingRestart(t *testing.T) {
	longtest.Skip(t)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "1"))
	require.NoError(t, err, "ROUNDS")
	order := os.Getenv("ORDER")
	require.Contains(t, []string{"", "leader-first", "leader-last"}, order, "ORDER")
	before, after := os.Getenv("BINARY_OLD"), os.Getenv("BINARY_NEW")
	c := newTestCluster(t)
	c.program = before
	c.startAll()
	load := startRollingLoad(t, client.Config{Endpoints: c.URLs()})
	load.enough(t, 500)
	for round := range rounds {
		c.program = after
		c.restartEach(t, load, order, func(i int, left []int) {
			if round == 0 && before != "" && after != "" && len(left) > 0 {
				c.serveMixed(t, load, i, left[0], before, after)
			}
		})
	}
	load.stop(t)
	load.verify(t, c, client.Config{})
	t.Logf("%d requests, none failed, none lost or doubled; the longest time without an answer to anybody was %v, the longest request took %v",
		load.acked.Load(), load.gap().Round(10*time.Microsecond), time.Duration(load.slowest.Load()).Round(10*time.Microsecond))
}

// restartEach restarts the members one at a time with c's current settings. After each, it calls then with the
// remaining members.
func (c *testCluster) restartEach(t *testing.T, load *rollingLoad, order string, then func(i int, left []int)) {
	t.Helper()
	for left := []int{0, 1, 2}; len(left) > 0; {
		i := nextToRestart(left, c.leader(), order)
		wasLeader := c.leader() == i
		began := time.Now()
		c.stop(i)
		c.start(i)
		c.await(i)
		load.enough(t, 500)
		t.Logf("n%d (leader: %v) is back after %v, at level %s; %d requests so far", i+1, wasLeader,
			time.Since(began).Round(time.Millisecond), c.metric(i, "trivet_state_level"), load.acked.Load())
		left = slices.DeleteFunc(left, func(k int) bool { return k == i })
		then(i, left)
	}
}

// nextToRestart picks one of the remaining members.
func nextToRestart(left []int, leader int, order string) int {
	for _, i := range left {
		if order == "" || (i == leader) == (order == "leader-first") {
			return i
		}
	}
	return left[0]
}

// serveMixed tests a mixed-version cluster with a new leader, then an old one. It writes through every member
// with plain HTTP and with one version's CLI, and reads from another member with the other version's CLI.
func (c *testCluster) serveMixed(t *testing.T, load *rollingLoad, updated, outdated int, before, after string) {
	for turn, leader := range []int{updated, outdated} {
		_, err := openAt(t, c.URLs()...).TransferLeadership(t.Context(), fmt.Sprintf("n%d", leader+1))
		require.NoError(t, err)
		count := fmt.Sprintf("rolling/mixed/n%d/n%d", updated+1, leader+1)
		for i := range c.nodes {
			value := fmt.Sprintf("through n%d while n%d leads", i+1, leader+1)
			req, err := http.NewRequest(http.MethodPut, c.url(i)+"/v1/kv/rolling%2Fmixed", strings.NewReader(value))
			require.NoError(t, err)
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			resp.Body.Close()
			require.Equal(t, 2, resp.StatusCode/100, value)

			writer, reader := before, after
			if (i+turn)%2 == 1 {
				writer, reader = after, before
			}
			out, err := exec.Command(writer, "add", count, "1", "--endpoints", c.url(i)).CombinedOutput()
			require.NoError(t, err, "%s %s: %s", writer, value, out)
			out, err = exec.Command(reader, "get", "rolling/mixed", "--endpoints", c.url((i+1)%len(c.nodes))).CombinedOutput()
			require.NoError(t, err, "%s: %s", reader, out)
			require.Equal(t, value, string(out), reader)
		}
		item, err := openAt(t, c.url(outdated)).Get(t.Context(), count)
		require.NoError(t, err)
		require.Equal(t, "3", string(item.Value), count)
		if leader == updated {
			// These writes take over a second, by which time the leader has polled every member's feature
			// level.
			load.enough(t, int64(len(load.last))*int64(1100*time.Millisecond/rollingPause))
		}
	}
}

// rollingLoad runs sixteen writers over four clients. Each repeatedly increments one of four counters and
// writes its own key. Every write has an identity, so the client can retry it even if its outcome is unknown.
type rollingLoad struct {
	keys     string // the prefix of its keys
	clients  [4]*client.Client
	counters [4]atomic.Int64
	last     [16]string // what each writer wrote last
	acked    atomic.Int64
	slowest  atomic.Int64 // ns
	errs     chan error
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	mu   sync.Mutex
	acks []time.Time // read only after the load has stopped
}

// rollingPause is the delay between a writer's requests. It keeps the identities of ten minutes within the
// cluster's limit.
const rollingPause = 5 * time.Millisecond

func startRollingLoad(t *testing.T, cfg client.Config) *rollingLoad {
	l := &rollingLoad{errs: make(chan error, 64)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	t.Cleanup(func() { l.cancel(); l.wg.Wait() })
	l.keys = fmt.Sprint("rolling/", time.Now().UnixNano(), "/")
	for i := range l.clients {
		c, err := client.Open(t.Context(), cfg)
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		l.clients[i] = c
	}
	for w := range l.last {
		c, k := l.clients[w%len(l.clients)], w%len(l.counters)
		l.repeat(fmt.Sprint("writer ", w), func(ctx context.Context, i int) error {
			key := client.WithIdempotencyKey(fmt.Sprint(l.keys, w, "/", i))
			if i%2 == 0 {
				_, err := c.Add(ctx, fmt.Sprint(l.keys, "count/", k), 1, key)
				if err == nil {
					l.counters[k].Add(1)
				}
				return err
			}
			value := fmt.Sprint(w, " ", i)
			_, err := c.Put(ctx, fmt.Sprint(l.keys, "last/", w), []byte(value), key)
			if err == nil {
				l.last[w] = value
			}
			return err
		})
	}
	return l
}

// repeat sends a request in a loop until the load stops or it fails.
func (l *rollingLoad) repeat(who string, request func(ctx context.Context, i int) error) {
	l.wg.Go(func() {
		var acks []time.Time
		defer func() {
			l.mu.Lock()
			l.acks = append(l.acks, acks...)
			l.mu.Unlock()
		}()
		tick := time.NewTicker(rollingPause)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-tick.C:
			case <-l.ctx.Done():
				return
			}
			// Not the load's context, so that a request in flight completes.
			ctx, done := context.WithTimeout(context.Background(), deadline)
			start := time.Now()
			err := request(ctx, i)
			done()
			if err != nil {
				l.errs <- fmt.Errorf("request %d of %s, after %v: %w", i, who, time.Since(start), err)
				return
			}
			now := time.Now()
			acks = append(acks, now)
			for took := int64(now.Sub(start)); ; {
				slowest := l.slowest.Load()
				if took <= slowest || l.slowest.CompareAndSwap(slowest, took) {
					break
				}
			}
			l.acked.Add(1)
		}
	})
}

// verify checks on every member that each increment was applied once, and that each writer's key has its last
// value.
func (l *rollingLoad) verify(t *testing.T, c *testCluster, cfg client.Config) {
	t.Helper()
	for i := range c.nodes {
		cfg.Endpoints, cfg.DisableDiscovery = []string{c.url(i)}, true
		node, err := client.Open(t.Context(), cfg)
		require.NoError(t, err)
		t.Cleanup(func() { node.Close() })
		for k := range l.counters {
			item, err := node.Get(t.Context(), fmt.Sprint(l.keys, "count/", k))
			require.NoError(t, err)
			require.Equal(t, strconv.FormatInt(l.counters[k].Load(), 10), string(item.Value), "counter %d at n%d", k, i+1)
		}
		for w, last := range l.last {
			item, err := node.Get(t.Context(), fmt.Sprint(l.keys, "last/", w))
			require.NoError(t, err)
			require.Equal(t, last, string(item.Value), "writer %d at n%d", w, i+1)
		}
	}
}

// enough waits for the given number of further acknowledgments.
func (l *rollingLoad) enough(t *testing.T, n int64) {
	t.Helper()
	target := l.acked.Load() + n
	require.NoError(t, poll(func() bool { return l.acked.Load() >= target || len(l.errs) > 0 }))
	l.check(t)
}

func (l *rollingLoad) stop(t *testing.T) {
	t.Helper()
	l.cancel()
	l.wg.Wait()
	l.check(t)
}

func (l *rollingLoad) check(t *testing.T) {
	t.Helper()
	select {
	case err := <-l.errs:
		t.Fatalf("a request failed: %v", err)
	default:
	}
}

// gap returns the longest interval between two acknowledgments.
func (l *rollingLoad) gap() (longest time.Duration) {
	all := slices.SortedFunc(slices.Values(l.acks), time.Time.Compare)
	for i := 1; i < len(all); i++ {
		longest = max(longest, all[i].Sub(all[i-1]))
	}
	return longest
}
