package blackbox

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestALimitBelowAMillisecondIsRefusedButADelayIsNot(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		ctx, q, pool := t.Context(), c.Queue("q"), c.Pool("p")
		require.NoError(t, errorOfCall(pool.Create(ctx, client.PoolSettings{})))
		mustPut(t, c, "touched", "")
		enqueue(t, q, "")
		work := func(opt client.WorkOption) error {
			return c.Queue("idle").Work(canceled(), func(context.Context, *client.Job) error { return nil }, opt)
		}
		withJob := func(f func(*client.Job) error) error {
			enqueue(t, q, "")
			return f(receive(t, q))
		}
		for name, call := range map[string]func(d time.Duration) error{
			"Put": func(d time.Duration) error { return errorOfCall(c.Put(ctx, "k", nil, client.WithTTL(d))) },
			"keyed Put": func(d time.Duration) error {
				return errorOfCall(c.Put(ctx, "k", nil, client.WithTTL(d), client.WithIdempotencyKey(strconv.Itoa(int(d)))))
			},
			"Increment": func(d time.Duration) error { return errorOfCall(c.Increment(ctx, "n", 1, client.WithTTL(d))) },
			"TouchFor": func(d time.Duration) error {
				mustPut(t, c, "touched", "")
				return errorOfCall(c.TouchFor(ctx, "touched", d))
			},
			"nested Txn": func(d time.Duration) error {
				return errorOfCall(c.Txn().Then(client.OpTxn(c.Txn().Else(client.OpPut("k", nil, client.WithTTL(d))))).Commit(ctx))
			},
			"Once": func(d time.Duration) error {
				once := client.Once{Prefix: "once/", Key: d.String(), TTL: d}
				return errorOfCall(client.UpdateOnce(ctx, c, once, func(*client.Tx) (int, error) { return 0, nil }))
			},
			"LeaseGrant":       func(d time.Duration) error { return errorOfCall(c.LeaseGrant(ctx, d)) },
			"Lock":             func(d time.Duration) error { return errorOfCall(c.Lock(ctx, d.String(), client.WithTTL(d))) },
			"SetDeadRetention": func(d time.Duration) error { return q.SetDeadRetention(ctx, d) },
			"Visibility":       func(d time.Duration) error { return work(client.Visibility(d)) },
			"JobTimeout":       func(d time.Duration) error { return work(client.JobTimeout(d)) },
			"pool TTL":         func(d time.Duration) error { return errorOfCall(pool.Create(ctx, client.PoolSettings{TTL: d})) },
			"Settle":           func(d time.Duration) error { return errorOfCall(pool.Create(ctx, client.PoolSettings{Settle: d})) },
			"Follow":           func(d time.Duration) error { return pool.Follow(ctx, "f", 1, d) },
			"Timeout": func(d time.Duration) error {
				cfg := cluster.Config()
				cfg.Timeout = d
				other, err := client.Open(ctx, cfg)
				if err != nil {
					return err
				}
				return other.Close()
			},
		} {
			for _, d := range []time.Duration{30, 86400, time.Millisecond - 1} {
				assert.ErrorContains(t, call(d), "time.Second", name)
			}
			for _, d := range []time.Duration{time.Millisecond, time.Minute} {
				assert.NoError(t, call(d), name)
			}
		}
		for name, wait := range map[string]func(d time.Duration) error{
			"Delay": func(d time.Duration) error { return errorOfCall(q.Enqueue(ctx, nil, client.Delay(d))) },
			"OpEnqueue": func(d time.Duration) error {
				return errorOfCall(c.Txn().Then(q.OpEnqueue(nil, client.Delay(d))).Commit(ctx))
			},
			"ReleaseAfter": func(d time.Duration) error {
				return withJob(func(job *client.Job) error { return job.ReleaseAfter(ctx, d) })
			},
			"Nack": func(d time.Duration) error {
				return withJob(func(job *client.Job) error { return q.Nack(ctx, job.ID(), job.Receipt(), d) })
			},
			"ShutdownGrace": func(d time.Duration) error { return work(client.ShutdownGrace(d)) },
			"first Backoff": func(d time.Duration) error { return work(client.Backoff(d, time.Hour)) },
			"Backoff limit": func(d time.Duration) error { return work(client.Backoff(0, d)) },
			"Linger": func(d time.Duration) error {
				return errorOfCall(pool.Join(ctx, client.Instance{Address: "10.0.0.1:80", Linger: d}))
			},
		} {
			for _, d := range []time.Duration{1, 700 * time.Microsecond, time.Millisecond} {
				assert.NoError(t, wait(d), name)
			}
		}
		_, _, err := c.TokenCreate(ctx, client.NewToken{Name: "shop", TTL: 3600})
		require.ErrorContains(t, err, "time.Second")
	})
}
