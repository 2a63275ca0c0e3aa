package blackbox

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// The network is down for longer than the session TTL. Writes that were never sent succeed once it is back.
func TestUnsentWritesSurviveALongOutage(t *testing.T) {
	longtest.Skip(t)
	for name, write := range map[string]func(ctx context.Context, c *client.Client) error{
		"put": func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, "k", nil, client.IfExists())
			return err
		},
		"add": func(ctx context.Context, c *client.Client) error { _, err := c.Add(ctx, "n", 1); return err },
		"txn": func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().Then(client.OpAdd("n", 1)).Commit(ctx)
			return err
		},
		"large": func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, "k", make([]byte, 1<<20), client.IfExists())
			return err
		},
		"grant": func(ctx context.Context, c *client.Client) error {
			_, err := c.LeaseGrant(ctx, time.Minute)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
				c, g := gated(t, cluster)
				_, err := c.Put(t.Context(), "k", nil)
				require.NoError(t, err)
				g.close()
				time.AfterFunc(90*time.Second, g.open)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				require.NoError(t, write(ctx, c))
				if it, err := c.Get(ctx, "n"); err == nil {
					require.Equal(t, "1", string(it.Value))
				}
			})
		})
	}
}

// A write whose response was lost before the outage keeps its seq, because a new one could apply it twice.
func TestWriteSentBeforeALongOutageIsNotAppliedAgainAfterIt(t *testing.T) {
	longtest.Skip(t)
	for name, fault := range map[string]trivettest.Fault{"request": trivettest.LoseRequest(), "answer": trivettest.LoseAnswer()} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
				c, g := gated(t, cluster)
				_, err := c.Add(t.Context(), "n", 0)
				require.NoError(t, err)
				cluster.Fail(trivettest.AnyMember, fault, trivettest.To("POST /v1/batch"), trivettest.Times(1000))
				failed := make(chan error)
				go func() {
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
					defer cancel()
					_, err := c.Add(ctx, "n", 1)
					failed <- err
				}()
				time.Sleep(time.Second)
				g.close()
				cluster.Heal()
				time.AfterFunc(90*time.Second, g.open)
				err = <-failed
				it, gerr := c.Get(t.Context(), "n")
				require.NoError(t, gerr)
				requireError(t, err, client.Unknown, client.ErrSessionExpired)
				if name == "answer" {
					require.Equal(t, "1", string(it.Value))
				} else {
					require.Equal(t, "0", string(it.Value))
				}
			})
		})
	}
}
