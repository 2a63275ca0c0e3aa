package blackbox

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// These tests follow the recipes under "Limits across all workers" in docs/reference/queues.md.

func TestNGroupsLimitAQueueToNJobsAtOnce(t *testing.T) {
	const groups, jobs = 3, 30
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		for i := range jobs {
			enqueue(t, c.Queue("q"), fmt.Sprint(i), client.Group(fmt.Sprint("slot-", i%groups)))
		}
		var (
			mu                  sync.Mutex
			running, peak, runs int
			done                = make(chan struct{}, jobs)
		)
		for range 4 {
			defer startWork(t, open(t, cluster.Config()).Queue("q"), func(context.Context, *client.Job) error {
				mu.Lock()
				running, runs = running+1, runs+1
				peak = max(peak, running)
				run := runs
				mu.Unlock()
				time.Sleep(time.Duration(1+run%5) * time.Second)
				mu.Lock()
				defer mu.Unlock()
				if running--; run%7 == 0 {
					return errors.New("the job is retried")
				}
				done <- struct{}{}
				return nil
			}, client.Concurrency(5))()
		}
		for range jobs {
			<-done
		}
		require.Equal(t, groups, peak)
	})
}

func TestACounterLimitsTheRateOfAQueue(t *testing.T) {
	const perMinute, jobs = 10, 35
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		for i := range jobs {
			enqueue(t, c.Queue("q"), fmt.Sprint(i))
		}
		begin, started := time.Now(), make(chan time.Duration, jobs)
		for range 4 {
			worker := open(t, cluster.Config())
			defer startWork(t, worker.Queue("q"), func(ctx context.Context, _ *client.Job) error {
				for {
					_, err := worker.Increment(ctx, "rate/q", 1, client.Max(perMinute), client.WithTTL(time.Minute))
					var refused *client.Error
					if !errors.Is(err, client.ErrOutOfBounds) || !errors.As(err, &refused) {
						started <- time.Since(begin)
						return err
					}
					select {
					case <-time.After(max(refused.Remaining, time.Second)):
					case <-ctx.Done():
						return ctx.Err()
					}
				}
			}, client.Concurrency(5), client.MaxAttempts(1))() // waiting must not use up an attempt
		}
		byMinute := make([]int, 4)
		for range jobs {
			byMinute[<-started/time.Minute]++
		}
		require.Equal(t, []int{10, 10, 10, 5}, byMinute)
		require.Empty(t, deadLetters(t, c.Queue("q")))
	})
}
