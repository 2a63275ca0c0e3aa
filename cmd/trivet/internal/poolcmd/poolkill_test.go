package poolcmd

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// phase is how a command and the cluster behave for some time.
type phase struct {
	length time.Duration
	// health is "ok", "failing", "silent", or "paused" for a check during which the whole machine stands still.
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
					excused: func(context.Context) bool { return now().excused },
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
