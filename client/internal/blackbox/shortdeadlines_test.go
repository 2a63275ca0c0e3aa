package blackbox

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// Even if every deadline is shorter than the per-member timeout, a silent member is avoided once the waits add
// up to that timeout.
func TestCallsWithShortDeadlinesFailOverFromASilentMember(t *testing.T) {
	longtest.Skip(t)
	add := func(ctx context.Context, c *client.Client) error { _, err := c.Add(ctx, "n", 1); return err }
	get := func(ctx context.Context, c *client.Client) error { _, err := c.Get(ctx, "n"); return err }
	for name, test := range map[string]struct {
		call   func(ctx context.Context, c *client.Client) error
		leader bool // the leader falls silent, not a follower
		// most is how many calls may fail in the minute after the first two seconds, because the member is
		// retried occasionally.
		most int
	}{
		"writes":              {add, true, 0},
		"reads, the leader":   {get, true, 8},
		"reads, a follower":   {get, false, 8},
		"writes, no follower": {add, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
				c := cluster.Client()
				for range 50 {
					require.NoError(t, add(t.Context(), c))
					require.NoError(t, get(t.Context(), c))
				}
				silent := cluster.Leader()
				if !test.leader {
					silent = slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return i != silent })
				}
				cluster.Pause(silent)
				began, failed := time.Now(), []time.Duration{}
				for at := time.Duration(0); at < 62*time.Second; at = time.Since(began) {
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					if test.call(ctx, c) != nil && at > 2*time.Second {
						failed = append(failed, at)
					}
					cancel()
					time.Sleep(20 * time.Millisecond)
				}
				require.LessOrEqual(t, len(failed), test.most, "%v", failed)
			})
		})
	}
}
