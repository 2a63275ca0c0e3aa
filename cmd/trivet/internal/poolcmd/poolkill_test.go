package poolcmd

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// phase is how a command and the cluster behave for some time.
type phase struct {
	length time.Duration
	// health is "ok", "failing", "silent", "paused" for a check during which the whole machine stands still, or
	// "overloaded" if the watch's checks time out while other checks get a response.
	health  string
	excused bool
}

func TestOnlyAHangThatLastsWithoutAnExcuseKillsTheCommand(t *testing.T) {
	const s = time.Second
	ok := phase{5 * s, "ok", false}
	for name, c := range map[string]struct {
		phases []phase
		kills  bool
	}{
		"a lasting hang":              {[]phase{ok, {30 * s, "silent", false}}, true},
		"a hang that outlasts outage": {[]phase{ok, {time.Hour, "silent", true}, {40 * s, "silent", false}}, true},
		"healthy":                     {[]phase{{time.Hour, "ok", false}}, false},
		"short hangs":                 {[]phase{ok, {18 * s, "silent", false}, ok, ok, {18 * s, "silent", false}}, false},
		"a slow start":                {[]phase{{s, "failing", false}, {time.Hour, "silent", false}}, false},
		"a failing health check":      {[]phase{ok, {time.Hour, "failing", false}}, false},
		"a drain or an outage":        {[]phase{ok, {time.Hour, "silent", true}, {18 * s, "silent", false}}, false},
		"a paused machine":            {[]phase{ok, {time.Hour, "paused", false}}, false},
		"responses to other checks":   {[]phase{ok, {time.Hour, "overloaded", false}}, false},
		"a hang after an overload":    {[]phase{ok, {time.Hour, "overloaded", false}, {30 * s, "silent", false}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				now := func() phase {
					left := time.Since(began)
					for _, p := range c.phases {
						if left -= p.length; left < 0 {
							return p
						}
					}
					return ok
				}
				watch := hangWatch{
					limit: 20 * s, interval: s, timeout: 5 * s,
					started: func() bool { return c.phases[0].health == "ok" },
					excused: func(context.Context) bool { return now().excused },
					lastResponse: func() time.Time {
						if now().health == "overloaded" {
							return time.Now().Add(-10 * s)
						}
						return began
					},
					check: func(context.Context) error {
						switch p := now(); p.health {
						case "ok":
							return nil
						case "failing":
							return statusError{"/healthz", 503}
						case "paused":
							time.Sleep(p.length)
						default:
							for end := time.Now().Add(5 * s); time.Now().Before(end); time.Sleep(s) {
								if now().health == "ok" {
									return nil
								}
							}
						}
						return context.DeadlineExceeded
					},
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
				defer cancel()
				require.Equal(t, c.kills, watch.await(ctx))
			})
		})
	}
}

// A request that waits for the instance can block it as soon as it has joined.
func TestACommandThatHangsRightAfterItsFirstHealthCheckIsKilled(t *testing.T) {
	var answered atomic.Bool
	command := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if answered.Swap(true) {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(command.Close)
	r := &poolRun{
		client: trivettest.Start(t, trivettest.Nodes(1)).Client(), pool: "p", id: "a", address: command.Listener.Addr().String(),
		health: "/healthz", killHung: true, start: time.Minute, hung: 10 * time.Millisecond, healthTimeout: time.Minute,
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.NoError(t, (&poolLife{run: r}).awaitHealthy(ctx))
	r.healthTimeout = 10 * time.Millisecond
	select {
	case <-r.awaitLastingHang(ctx):
	case <-ctx.Done():
		t.Fatal("the command was not killed")
	}
}

// A service may redirect every path, for example to a maintenance page.
func TestARedirectIsAResponseToAHealthCheck(t *testing.T) {
	command := httptest.NewServer(http.RedirectHandler("/maintenance", http.StatusFound))
	t.Cleanup(command.Close)
	r := &poolRun{address: command.Listener.Addr().String(), health: "/healthz", healthTimeout: time.Minute}
	require.Equal(t, statusError{"/healthz", http.StatusFound}, r.checkHealth(t.Context()))
	require.False(t, r.passedCheck.Load())
}

// A token may expire before its file is renewed. Later drains must still be noticed.
func TestTheInstanceIsFollowedAgainAfterItsWatchWasDenied(t *testing.T) {
	cluster := trivettest.Start(t, trivettest.Nodes(1))
	var denied atomic.Bool
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "watch") || denied.Swap(true) {
			cluster.Handler(0).ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnauthorized)
		io.WriteString(w, `{"status":401,"code":"unauthenticated","outcome":"not_applied"}`)
	}))
	t.Cleanup(member.Close)
	c, err := client.Open(t.Context(), client.Config{Endpoints: []string{member.URL}})
	require.NoError(t, err)
	defer c.Close()
	r := &poolRun{client: c, pool: "p", id: "a", address: "127.0.0.1:1"}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	pool := cluster.Client().Pool("p")
	_, err = pool.Create(ctx, client.PoolSettings{Partitions: 1})
	require.NoError(t, err)
	_, err = pool.Join(ctx, r.instance())
	require.NoError(t, err)
	seen := false
	r.followInstance(ctx, func(item client.Item) {
		seen = r.isMine(item)
		cancel()
	})
	require.True(t, denied.Load())
	require.True(t, seen)
}

func TestAnExpiredTokenDoesNotExcuseAHang(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnauthorized)
		io.WriteString(w, `{"status":401,"code":"unauthenticated","outcome":"not_applied"}`)
	}))
	t.Cleanup(member.Close)
	c, err := client.Open(t.Context(), client.Config{Endpoints: []string{member.URL}})
	require.NoError(t, err)
	defer c.Close()
	r := &poolRun{client: c, pool: "p", id: "a"}
	require.Eventually(t, func() bool { return r.clusterServes(t.Context()) }, 10*time.Second, time.Millisecond)
	member.Close()
	require.False(t, r.clusterServes(t.Context()))
}
