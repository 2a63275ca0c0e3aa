package blackbox

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

func enqueue(t *testing.T, q *client.Queue, value string, opts ...client.EnqueueOption) string {
	t.Helper()
	id, err := q.Enqueue(t.Context(), []byte(value), opts...)
	require.NoError(t, err)
	return id
}

func receive(t *testing.T, q *client.Queue, opts ...client.ReceiveOption) *client.Job {
	t.Helper()
	job, err := q.Receive(within(t), opts...)
	require.NoError(t, err)
	return job
}

func requireNoJob(t *testing.T, q *client.Queue, wait time.Duration, opts ...client.ReceiveOption) {
	t.Helper()
	_, err := q.Receive(t.Context(), append(opts, client.MaxWait(wait))...)
	requireError(t, err, client.NotApplied, client.ErrNotFound)
}

func requireStats(t *testing.T, q *client.Queue, want client.QueueStats) {
	t.Helper()
	got, err := q.Stats(t.Context())
	require.NoError(t, err)
	got.Revision = 0
	require.Equal(t, want, got)
}

func TestJobsArriveInCommitOrder(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		ctx, clients := t.Context(), []*client.Client{c, open(t, cluster.Config())}
		for i := range 4 {
			for _, c := range clients { // the second client replays the transaction
				txn := c.Txn()
				for j := range 3 {
					txn.Then(c.Queue("q").OpEnqueue([]byte(strconv.Itoa(3*i + j))))
				}
				_, err := txn.Commit(ctx, client.WithIdempotencyKey(strconv.Itoa(i)))
				require.NoError(t, err)
			}
			clients[0], clients[1] = clients[1], clients[0]
		}
		for i := range 6 {
			jobs, err := clients[i%2].Queue("q").ReceiveBatch(ctx, 2)
			require.NoError(t, err)
			require.Equal(t, []string{strconv.Itoa(2 * i), strconv.Itoa(2*i + 1)}, []string{string(jobs[0].Value()), string(jobs[1].Value())})
		}
		requireStats(t, c.Queue("q"), client.QueueStats{InFlight: 12})
	})
}

func TestAJobIsDelayedRetriedAndDeadLettered(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, q, twice := t.Context(), c.Queue("q"), client.MaxAttempts(2)
		id := enqueue(t, q, "\xff", client.Delay(2*time.Second))
		for attempt := 1; attempt <= 2; attempt++ {
			requireNoJob(t, q, time.Second)
			job := receive(t, q, twice)
			require.Equal(t, []any{id, "\xff", attempt}, []any{job.ID(), string(job.Value()), job.Attempt()})
			require.NoError(t, job.ReleaseAfter(ctx, 2*time.Second))
			require.NoError(t, job.Err())
			requireStats(t, q, client.QueueStats{Delayed: 1})
		}
		requireNoJob(t, q, 3*time.Second, twice)
		var dead []client.DeadLetter
		for letter, err := range q.DeadLetters(ctx) {
			require.NoError(t, err)
			dead = append(dead, letter)
		}
		require.Equal(t, []client.DeadLetter{{ID: id, Value: []byte{0xff}, Attempts: 2}}, dead)

		require.NoError(t, q.Retry(ctx, id))
		job, err := q.Receive(ctx, client.MaxWait(0))
		require.NoError(t, err)
		require.Equal(t, 1, job.Attempt())
		require.NoError(t, q.Extend(ctx, id, job.Receipt()))
		require.NoError(t, q.Delete(ctx, id))
		requireError(t, q.Delete(ctx, id), client.NotApplied, client.ErrJobNotFound)
		<-job.Lost()
		require.ErrorIs(t, job.Err(), client.ErrJobLost)
		requireError(t, q.Ack(ctx, id, job.Receipt()), client.NotApplied, client.ErrJobLost)
	})
}

func TestOrderedReceiveGetsNoJobWhileAWorkerHoldsTheFirstJob(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q, worker := c.Queue("q"), open(t, cluster.Config())
		first := enqueue(t, q, "")
		enqueue(t, q, "")
		job := receive(t, worker.Queue("q"), client.Visibility(time.Second), client.Ordered())
		requireNoJob(t, q, 3*time.Second, client.Ordered())
		require.NoError(t, job.Err())
		require.NoError(t, worker.Close())
		require.ErrorIs(t, job.Err(), client.ErrClosed)
		require.Equal(t, first, receive(t, q, client.Ordered()).ID())
	})
}

// inEachMode runs a test with each way in which a receiver can wait.
func inEachMode(t *testing.T, f func(t *testing.T, cluster *trivettest.Cluster, q *client.Queue)) {
	for _, mode := range []string{"poll", "watch"} {
		t.Run(mode, func(t *testing.T) {
			alone(t, func(t *testing.T, cluster *trivettest.Cluster, _ *client.Client) {
				cfg := cluster.Config()
				if mode == "watch" {
					cfg.MaxConnsPerNode = 3
				}
				f(t, cluster, open(t, cfg).Queue("q"))
			})
		})
	}
}

func TestWaitingWorkersOutlastAnOutage(t *testing.T) {
	longtest.Skip(t)
	inEachMode(t, func(t *testing.T, cluster *trivettest.Cluster, q *client.Queue) {
		const workers = 12
		var wg sync.WaitGroup
		for range workers {
			wg.Go(func() {
				job, err := q.Receive(t.Context())
				if err == nil {
					err = job.Done(t.Context(), client.OpAdd("done", 1))
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(2 * time.Second)
		cluster.Kill(0)
		time.Sleep(30 * time.Second)
		cluster.Restart(0)
		for range workers {
			enqueue(t, q, "")
		}
		wg.Wait()
		require.Equal(t, strconv.Itoa(workers), string(mustGet(t, cluster.Client(), "done").Value))
		requireStats(t, q, client.QueueStats{})
	})
}

func TestJobThatCouldNotBeAckedOrReleasedIsRedelivered(t *testing.T) {
	inEachMode(t, func(t *testing.T, cluster *trivettest.Cluster, q *client.Queue) {
		ctx := within(t)
		ids := []string{enqueue(t, q, ""), enqueue(t, q, ""), enqueue(t, q, "")}
		var jobs []*client.Job
		for range ids {
			job, err := q.Receive(ctx, client.Visibility(10*time.Second))
			require.NoError(t, err)
			jobs = append(jobs, job)
		}
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		require.ErrorIs(t, jobs[0].Done(ctx, client.OpTouch("missing")), client.ErrNotFound)
		cluster.Fail(0, trivettest.LoseRequest(), trivettest.To("POST /v1/batch"), trivettest.Times(1000))
		require.Error(t, jobs[1].Release(canceled))
		cluster.Heal()
		require.Error(t, jobs[2].Done(canceled))
		time.Sleep(12 * time.Second)
		for _, id := range ids[1:] {
			job, err := q.Receive(ctx, client.MaxWait(0))
			require.NoError(t, err)
			require.Equal(t, id, job.ID())
		}
		require.ErrorIs(t, jobs[2].Done(ctx), client.ErrJobLost)
		require.NoError(t, jobs[0].Release(ctx), "a rejected Done keeps the job")
	})
}

func TestJobClaimedWithUnknownOutcomeIsReleased(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		enqueue(t, q, "")
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"), trivettest.Times(4))
		short, cancel := context.WithTimeout(t.Context(), 2*time.Millisecond)
		defer cancel()
		_, err := q.Receive(short, client.Visibility(time.Hour))
		require.ErrorIs(t, err, client.ErrUnknown)
		job := receive(t, q)
		require.Equal(t, 1, job.Attempt())
		result := client.OpAdd("results", 1)
		_ = loseResponse(t, cluster, func(ctx context.Context) error { return job.Done(ctx, result) })
		require.NoError(t, job.Done(t.Context(), result))
		require.Equal(t, "1", string(mustGet(t, c, "results").Value))
	})
}

func TestJobsCanBeReceivedAndCompletedWhenTheStorageQuotaIsFull(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, q, jobs := t.Context(), c.Queue("q"), 0
		for ; ; jobs++ {
			if _, err := q.Enqueue(ctx, nil); err != nil {
				require.ErrorIs(t, err, client.ErrQuota)
				break
			}
		}
		require.Positive(t, jobs)
		require.NoError(t, receive(t, q).Release(ctx))
		for range jobs {
			require.NoError(t, receive(t, q).Done(ctx))
		}
		requireStats(t, q, client.QueueStats{})
	}, trivettest.Quota(8<<10))
}

func TestQueuesAreListedAcrossPages(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		var want, got []string
		for range 3 {
			txn := c.Txn()
			for range 400 {
				want = append(want, strconv.Itoa(1000+len(want))+"\xff")
				txn.Then(c.Queue(want[len(want)-1]).OpEnqueue(nil))
			}
			_, err := txn.Commit(t.Context())
			require.NoError(t, err)
		}
		for q, err := range c.Queues(t.Context()) {
			require.NoError(t, err)
			require.EqualValues(t, 1, q.Ready)
			got = append(got, q.Name)
		}
		require.Equal(t, want, got)
	})
}

func TestRetriedReceiveWaitsOnlyForTheRestOfMaxWait(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		time.Sleep(2 * time.Second) // a new cluster delays writes until it has raised its feature level
		q, began := c.Queue("q"), time.Now()
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/queues/q/receive"), trivettest.Times(2))
		requireNoJob(t, q, 8*time.Second)
		require.Less(t, time.Since(began), 10*time.Second) // virtual time
	})
}

func TestDeletingAMissingJobReturnsNotFoundDespiteALostResponse(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		enqueue(t, q, "")
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"))
		requireError(t, q.Delete(t.Context(), "missing"), client.NotApplied, client.ErrJobNotFound)
	})
}
