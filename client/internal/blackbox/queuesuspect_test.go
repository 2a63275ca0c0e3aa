package blackbox

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// timeOutTwice makes all ready jobs suspects.
func timeOutTwice(t *testing.T, cluster *trivettest.Cluster) {
	for range 2 {
		process := open(t, cluster.Config())
		_, err := process.Queue("q").ReceiveBatch(t.Context(), 100, client.Visibility(time.Second))
		require.NoError(t, err)
		require.NoError(t, process.Close())
		time.Sleep(3 * time.Second)
	}
}

func TestJobsThatTimedOutTwiceRunOneAtATimeAlongsideOtherJobs(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q, started := c.Queue("q"), make(chan string, 9)
		enqueue(t, q, "suspect")
		enqueue(t, q, "suspect")
		timeOutTwice(t, cluster)
		enqueue(t, q, "new")
		var suspects overlap
		defer startWork(t, q, func(ctx context.Context, job *client.Job) error {
			if job.Suspect() {
				defer suspects.enter()()
			}
			started <- string(job.Value())
			return lasting(10*time.Second)(ctx, job)
		}, client.Concurrency(3), client.Visibility(2*time.Second))()
		time.Sleep(time.Second)
		require.Len(t, started, 2)
		require.ElementsMatch(t, []string{"suspect", "new"}, []string{<-started, <-started})
		require.Equal(t, "suspect", <-started)
		require.False(t, suspects.seen.Load())
	})
}

func TestReceiveBatchReturnsRepeatedlyReleasedJobsTogether(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		for range 3 {
			enqueue(t, q, "")
		}
		for range 4 {
			jobs, err := q.ReceiveBatch(t.Context(), 10, client.MaxAttempts(4))
			require.NoError(t, err)
			require.Len(t, jobs, 3)
			for _, job := range jobs {
				require.NoError(t, job.Release(t.Context()))
			}
		}
	})
}

func TestDeletedRunningJobStillBlocksItsGroupForOtherWorkers(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("canceled")} {
		alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
			q, started := c.Queue("q"), make(chan string, 9)
			first := enqueue(t, q, "first", client.Group("g"))
			enqueue(t, q, "second", client.Group("g"))
			var handlers overlap
			for range 2 {
				defer startWork(t, open(t, cluster.Config()).Queue("q"), func(ctx context.Context, job *client.Job) error {
					defer handlers.enter()()
					if started <- string(job.Value()); job.ID() != first {
						return nil
					}
					<-ctx.Done()
					return outcome
				}, client.Concurrency(2))()
			}
			require.Equal(t, "first", <-started)
			require.NoError(t, q.Delete(t.Context(), first))
			time.Sleep(20 * time.Second) // less than the visibility timeout
			require.Len(t, started, 1)
			require.False(t, handlers.seen.Load())
		})
	}
}
