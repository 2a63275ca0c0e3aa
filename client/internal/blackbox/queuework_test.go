package blackbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/trivettest"
)

// startWork runs a worker until stop is called, which waits for it.
func startWork(t *testing.T, q *client.Queue, handle func(context.Context, *client.Job) error, opts ...client.WorkOption) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { assert.NoError(t, q.Work(ctx, handle, opts...)) })
	return func() { cancel(); wg.Wait() }
}

// lasting returns a handler that takes d, unless it is canceled.
func lasting(d time.Duration) func(context.Context, *client.Job) error {
	return func(ctx context.Context, _ *client.Job) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}
}

func deadLetters(t *testing.T, q *client.Queue) map[string]string {
	dead := map[string]string{}
	for letter, err := range q.DeadLetters(t.Context()) {
		require.NoError(t, err)
		line, _, _ := strings.Cut(letter.Error, "\n")
		dead[string(letter.Value)] = fmt.Sprint(letter.Attempts, " ", line)
	}
	return dead
}

// batchHook lets a test see or change each batch before it is sent.
type batchHook struct {
	http.RoundTripper
	edit func(*trivetpb.BatchRequest)
}

func (h batchHook) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/v1/batch" {
		body, _ := io.ReadAll(r.Body)
		_ = r.Body.Close()
		var batch trivetpb.BatchRequest
		_ = batch.UnmarshalVT(body)
		h.edit(&batch)
		body, _ = batch.MarshalVT()
		r = r.Clone(r.Context())
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	return h.RoundTripper.RoundTrip(r)
}

func hookedQueue(t *testing.T, cluster *trivettest.Cluster, edit func(*trivetpb.BatchRequest)) *client.Queue {
	cfg := cluster.Config()
	cfg.DialContext, cfg.Transport = nil, batchHook{cluster.Transport(), edit}
	return open(t, cfg).Queue("q")
}

func TestWorkRetriesFailedJobsAndDeadLettersThemWithTheirErrors(t *testing.T) {
	longtest.Skip(t)
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		want := map[string]string{
			"error": "3 boom", "panic": "3 panic: boom", "permanent": "1 invalid: boom",
			"slow": "3 timed out after 1s: context deadline exceeded", "stuck": "3 timed out after 1s: the handler ignored its context",
		}
		for name := range want {
			enqueue(t, q, name)
		}
		enqueue(t, q, "healthy")
		failed := make(chan time.Time, 9)
		stop := startWork(t, q, func(ctx context.Context, job *client.Job) error {
			switch string(job.Value()) {
			case "error":
				failed <- time.Now()
				return errors.New("boom")
			case "panic":
				panic("boom")
			case "permanent":
				return fmt.Errorf("invalid: %w", client.Permanent(errors.New("boom")))
			case "slow":
				<-ctx.Done()
			case "stuck":
				<-t.Context().Done()
			}
			return ctx.Err()
		}, client.Concurrency(6), client.MaxAttempts(3), client.JobTimeout(time.Second))
		time.Sleep(20 * time.Second)
		stop()
		require.Equal(t, want, deadLetters(t, q))
		requireStats(t, q, client.QueueStats{Dead: 5})
		first, second, third := <-failed, <-failed, <-failed
		require.Equal(t, []int{1, 2}, []int{int(second.Sub(first).Seconds()), int(third.Sub(second).Seconds())})
	})
}

func TestWorkerShutdownDoesNotCountAsAJobAttempt(t *testing.T) {
	inEachMode(t, func(t *testing.T, _ *trivettest.Cluster, q *client.Queue) {
		enqueue(t, q, "3s")
		enqueue(t, q, "1h")
		stop := startWork(t, q, func(ctx context.Context, job *client.Job) error {
			d, _ := time.ParseDuration(string(job.Value()))
			return lasting(d)(ctx, job)
		}, client.Concurrency(3), client.MaxAttempts(1), client.ShutdownGrace(4*time.Second))
		time.Sleep(time.Second)
		time.AfterFunc(100*time.Millisecond, func() { enqueue(t, q, "0s") }) // reaches the last poll
		stop()
		requireStats(t, q, client.QueueStats{Ready: 2})
		for range 2 {
			job, err := q.Receive(t.Context(), client.MaxWait(0))
			require.NoError(t, err)
			require.Equal(t, 1, job.Attempt())
		}
	})
}

func TestCanceledReceiveDoesNotCountAsAJobAttempt(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "")
		ctx, cancel := context.WithCancel(t.Context())
		_, err := hookedQueue(t, cluster, func(*trivetpb.BatchRequest) { cancel() }).Receive(ctx)
		requireError(t, err, client.NotApplied, context.Canceled)
		require.Equal(t, 1, receive(t, c.Queue("q"), client.MaxWait(0)).Attempt())
	})
}

func TestJobClaimThatExpiredInTransitIsDropped(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "")
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"))
		var sent atomic.Int32
		q := hookedQueue(t, cluster, func(*trivetpb.BatchRequest) {
			if sent.Add(1) > 1 {
				time.Sleep(1300 * time.Millisecond * time.Duration(max(3-sent.Load(), 0)))
			}
		})
		job := receive(t, q, client.Visibility(time.Second))
		require.Equal(t, 2, job.Attempt())
		require.NoError(t, job.Done(t.Context()))
	})
}

func TestWorkRunsJobsOnceAndInGroupOrderDespiteAnOutage(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		enqueue(t, q, "long")
		for i := range 8 {
			enqueue(t, q, fmt.Sprint(i), client.Group(fmt.Sprint("g", i%2)))
		}
		var longRuns atomic.Int32
		for range 2 {
			defer startWork(t, open(t, cluster.Config()).Queue("q"), func(ctx context.Context, job *client.Job) error {
				if job.Group() == "" {
					longRuns.Add(1)
					return lasting(100*time.Second)(ctx, job)
				}
				before, err := c.Get(ctx, job.Group())
				if err != nil && !errors.Is(err, client.ErrNotFound) {
					return err
				}
				time.Sleep(time.Second)
				return job.Done(ctx, client.OpPut(job.Group(), append(before.Value, job.Value()...)))
			}, client.Concurrency(2), client.MaxAttempts(1))()
		}
		time.Sleep(1500 * time.Millisecond)
		cluster.Kill(0)
		time.Sleep(90 * time.Second)
		cluster.Restart(0)
		time.Sleep(15 * time.Second)
		requireStats(t, q, client.QueueStats{})
		require.Equal(t, "0246 1357 1", fmt.Sprintf("%s %s %d", mustGet(t, c, "g0").Value, mustGet(t, c, "g1").Value, longRuns.Load()))
	})
}

func TestWorkersKeepProcessingJobsAfterASnapshotRestore(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q, other := open(t, cluster.Config()).Queue("q"), open(t, cluster.Config()).Queue("other")
		enqueue(t, other, "")
		for range 3 {
			enqueue(t, q, "", client.Group("g"))
		}
		var snapshot bytes.Buffer
		err := c.SnapshotSave(t.Context(), &snapshot, nil)
		require.NoError(t, err)
		defer startWork(t, q, lasting(time.Second))()
		time.Sleep(1500 * time.Millisecond)
		_, err = c.SnapshotRestore(t.Context(), bytes.NewReader(snapshot.Bytes()), nil)
		require.NoError(t, err)
		time.Sleep(6 * time.Second)
		requireStats(t, q, client.QueueStats{})
		receive(t, other)
	})
}

func TestWorkSendsOneRequestPerJobAndNoWritesWhenIdle(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		for range 20 {
			enqueue(t, c.Queue("q"), "")
		}
		var batches atomic.Int32
		defer startWork(t, hookedQueue(t, cluster, func(*trivetpb.BatchRequest) { batches.Add(1) }), lasting(time.Millisecond))()
		time.Sleep(10 * time.Second)
		requireStats(t, c.Queue("q"), client.QueueStats{})
		require.EqualValues(t, 21, batches.Load())
	})
}

func TestCrashingJobDoesNotDeadLetterOthers(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		for _, value := range []string{"a", "poison", "b", "c"} {
			enqueue(t, q, value)
		}
		for run := range 4 {
			process := open(t, cluster.Config())
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			err := process.Queue("q").Work(ctx, func(ctx context.Context, job *client.Job) error {
				if string(job.Value()) == "poison" {
					time.Sleep(100 * time.Millisecond)
					return process.Close()
				}
				return lasting(200*time.Millisecond)(ctx, job)
			}, client.Concurrency(4), client.MaxAttempts(3), client.Visibility(time.Second))
			cancel()
			require.Equal(t, run < 3, errors.Is(err, client.ErrClosed), err)
		}
		require.Equal(t, map[string]string{"poison": "3 the visibility timeout expired"}, deadLetters(t, q))
		requireStats(t, q, client.QueueStats{Dead: 1})
	})
}

func TestDeadLettersAreRetriedInBulkAndTheQueueIsPurged(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, q := t.Context(), c.Queue("q")
		txn := c.Txn().Then(q.OpEnqueue(nil, client.RunAt(time.Now().Add(time.Hour))))
		for i := range 300 {
			txn.Then(q.OpEnqueue(nil, client.Group(fmt.Sprint(i%100)), client.RunAt(time.Now().Add(-time.Hour))))
		}
		_, err := txn.Commit(ctx, client.WithIdempotencyKey("sent-as-JSON"))
		require.NoError(t, err)
		stop := startWork(t, q, func(context.Context, *client.Job) error { return io.EOF }, client.Concurrency(200), client.MaxAttempts(1))
		time.Sleep(3 * time.Second)
		stop()
		reported := 0
		retried, err := q.RetryDead(ctx, func(ids []string) { reported += len(ids) })
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		info, err := q.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, "300 300 100 200 1 5s", fmt.Sprint(retried, reported, info.Ready, info.Blocked, info.Delayed, info.OldestReady))
		purged, err := q.Purge(ctx, func([]string) { enqueue(t, q, "new") })
		require.NoError(t, err)
		require.Equal(t, 301, purged)
		requireStats(t, q, client.QueueStats{Ready: 3})
	})
}

func TestPeriodicAndUniqueJobsAreEnqueuedOnce(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		enqueue(t, c.Queue("waits for the cluster"), "")
		ctx, cancel := context.WithDeadline(t.Context(), time.Now().Truncate(2*time.Second).Add(5*time.Second))
		defer cancel()
		var instances sync.WaitGroup
		for range 3 {
			instances.Go(func() { _ = c.Queue("ticks").Every(ctx, 2*time.Second) })
			instances.Go(func() { _, _ = Reindex(ctx, q, "ann") })
		}
		instances.Wait()
		requireStats(t, c.Queue("ticks"), client.QueueStats{Ready: 3})
		requireStats(t, q, client.QueueStats{Ready: 1})
		running := receive(t, q)
		id, err := Reindex(t.Context(), q, "ann")
		require.NoError(t, err)
		require.NotEqual(t, running.ID(), id, "a job that has started may miss the change")
		for _, opts := range [][]client.TxnOption{nil, {client.WithIdempotencyKey("k")}} {
			res, err := c.Txn().Then(q.OpEnqueue(nil, client.Unique("ann"))).Commit(t.Context(), opts...)
			require.NoError(t, err)
			require.Equal(t, &client.EnqueueResult{ID: id, Merged: true}, res.Results[0].Enqueue)
		}
	})
}

func TestAHandlerThatIgnoresItsTimeoutBlocksOnlyItsGroup(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q, finished := c.Queue("q"), make(chan string, 9)
		enqueue(t, q, "slow", client.Group("a"))
		enqueue(t, q, "next", client.Group("a"))
		enqueue(t, q, "other", client.Group("b"))
		enqueue(t, q, "stuck", client.Group("c"))
		stop := startWork(t, q, func(ctx context.Context, job *client.Job) error {
			switch string(job.Value()) {
			case "slow":
				time.Sleep(10 * time.Second)
			case "stuck":
				<-t.Context().Done()
			}
			finished <- string(job.Value())
			return job.Done(ctx)
		}, client.JobTimeout(time.Second), client.MaxAttempts(1), client.ShutdownGrace(0))
		order := []string{<-finished, <-finished, <-finished}
		stop()
		require.Equal(t, []string{"other", "slow", "next"}, order)
		require.Equal(t, map[string]string{"stuck": "1 timed out after 1s: the handler ignored its context"}, deadLetters(t, q))
	})
}

// overlap records whether handlers ran at once.
type overlap struct {
	running atomic.Int32
	seen    atomic.Bool
}

func (o *overlap) enter() (leave func()) {
	if o.running.Add(1) > 1 {
		o.seen.Store(true)
	}
	return func() { o.running.Add(-1) }
}

func TestOutageCancelsAJobHandlerButKeepsItsGroupBlocked(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "slow", client.Group("g"))
		enqueue(t, c.Queue("q"), "next", client.Group("g"))
		var handlers overlap
		runs := make(chan string, 9)
		for range 2 {
			defer startWork(t, open(t, cluster.Config()).Queue("q"), func(ctx context.Context, job *client.Job) error {
				leave := handlers.enter()
				if string(job.Value()) == "slow" {
					time.Sleep(30 * time.Second)
				}
				leave() // Done releases the group, so the other worker may start before it returns
				runs <- fmt.Sprint(string(job.Value()), " ", context.Cause(ctx) == client.ErrJobLost, " ", errors.Is(job.Err(), client.ErrJobLost))
				return job.Done(ctx)
			}, client.Visibility(3*time.Second))()
		}
		time.Sleep(time.Second)
		cluster.Kill(0)
		time.Sleep(8 * time.Second)
		cluster.Restart(0)
		require.Equal(t, []string{"slow true true", "next false false"}, []string{<-runs, <-runs})
		require.False(t, handlers.seen.Load())
	})
}

func TestNextJobInAGroupWaitsForTheHandlerOfADeletedJob(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q, finished := c.Queue("q"), make(chan string, 9)
		slow := enqueue(t, q, "slow", client.Group("a"))
		enqueue(t, q, "next", client.Group("a"))
		defer startWork(t, q, func(_ context.Context, job *client.Job) error {
			if job.ID() == slow {
				time.Sleep(30 * time.Second)
			}
			finished <- string(job.Value())
			return nil
		}, client.Visibility(3*time.Second))()
		time.Sleep(time.Second)
		require.NoError(t, q.Delete(t.Context(), slow))
		enqueue(t, q, "other", client.Group("b"))
		require.Equal(t, []string{"other", "slow", "next"}, []string{<-finished, <-finished, <-finished})
	})
}

// revocable responds like a cluster that no longer knows the token while revoked is set.
type revocable struct {
	http.RoundTripper
	revoked atomic.Bool
}

func (h *revocable) RoundTrip(r *http.Request) (*http.Response, error) {
	if !h.revoked.Load() {
		return h.RoundTripper.RoundTrip(r)
	}
	if r.Body != nil {
		_ = r.Body.Close()
	}
	return &http.Response{
		StatusCode: http.StatusUnauthorized, Request: r, ContentLength: -1, Header: http.Header{"Content-Type": {"application/problem+json"}},
		Body: io.NopCloser(strings.NewReader(`{"status":401,"code":"unauthenticated","outcome":"not_applied","retryable":false}`)),
	}, nil
}

func TestWorkEndsIfItsTokenStaysRevoked(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "")
		cfg, token := cluster.Config(), &revocable{RoundTripper: cluster.Transport()}
		cfg.DialContext, cfg.Transport = nil, token
		time.AfterFunc(time.Second, func() { token.revoked.Store(true) })
		time.AfterFunc(12*time.Second, func() { token.revoked.Store(false) })
		time.AfterFunc(25*time.Second, func() { token.revoked.Store(true) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var ran time.Duration
		began := time.Now()
		err := open(t, cfg).Queue("q").Work(ctx, func(ctx context.Context, _ *client.Job) error {
			<-ctx.Done()
			ran = time.Since(began)
			return ctx.Err()
		}, client.Concurrency(2))
		assert.InDelta(t, 49, ran.Seconds(), 1, "the job is lost a visibility timeout after its last extension")
		require.ErrorIs(t, err, client.ErrUnauthenticated)
		require.Greater(t, time.Since(began), 85*time.Second)
	})
}

func TestHandlerPanicAfterJobDoneIsLogged(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "")
		cfg, log := cluster.Config(), new(bytes.Buffer)
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		stop := startWork(t, open(t, cfg).Queue("q"), func(ctx context.Context, job *client.Job) error {
			assert.NoError(t, job.Done(ctx))
			panic("boom")
		})
		time.Sleep(time.Second)
		stop()
		require.Contains(t, log.String(), "panic: boom")
	})
}

func TestDeleteDeadKeepsJobsDeadLetteredAfterTheCallStarted(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		fail := func() {
			enqueue(t, q, "")
			require.NoError(t, receive(t, q).ReleaseAfter(t.Context(), 0, client.AsDeadLetter()))
		}
		fail()
		var once sync.Once
		deleted, err := q.DeleteDead(t.Context(), func([]string) { once.Do(fail) })
		require.NoError(t, err)
		require.Equal(t, 1, deleted)
		requireStats(t, q, client.QueueStats{Dead: 1})
	})
}

func TestDeleteDeadKeepsAJobThatIsDeadLetteredAgain(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		enqueue(t, q, "")
		job := receive(t, q)
		require.NoError(t, job.ReleaseAfter(t.Context(), 0, client.AsDeadLetter()))
		dieAgain := sync.OnceFunc(func() {
			assert.NoError(t, q.Retry(t.Context(), job.ID()))
			assert.NoError(t, receive(t, q).ReleaseAfter(t.Context(), 0, client.AsDeadLetter()))
		})
		deleted, err := hookedQueue(t, cluster, func(b *trivetpb.BatchRequest) {
			if b.Ops[0].Op.GetTxn() != nil {
				dieAgain()
			}
		}).DeleteDead(t.Context(), nil)
		require.NoError(t, err)
		require.Zero(t, deleted)
		requireStats(t, q, client.QueueStats{Dead: 1})
	})
}

// This test replaces the output of the default logger, so it must not be parallel.
func TestWorkLogsFailuresToTheDefaultLoggerIfNoneIsConfigured(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "")
		cfg := cluster.Config()
		cfg.Logger = nil
		stop := startWork(t, open(t, cfg).Queue("q"), func(context.Context, *client.Job) error { panic("boom") })
		time.Sleep(time.Second)
		stop()
	})
	require.Contains(t, logged.String(), "panic: boom")
}

func TestAnIdleWorkerLogsAnOutageAndItsEnd(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		cfg, logged := cluster.Config(), new(bytes.Buffer)
		cfg.Logger = slog.New(slog.NewTextHandler(logged, nil))
		q := open(t, cfg).Queue("q")
		stop := startWork(t, q, lasting(0))
		time.Sleep(30 * time.Second)
		stop()
		require.Empty(t, logged.String())

		stop = startWork(t, q, lasting(0))
		time.Sleep(time.Second)
		cluster.Kill(0)
		cluster.Kill(1)
		time.Sleep(30 * time.Second)
		cluster.Restart(0)
		time.Sleep(15 * time.Second)
		stop()
		require.Regexp(t, `(?s)WARN.*not responding.*INFO.*receiving jobs again`, logged.String())
	})
}

func TestWorkRefusesTheOptionsThatItCannotHonor(t *testing.T) {
	q := open(t, trivettest.Start(t, trivettest.Nodes(1)).Config()).Queue("q")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, option := range []client.WorkOption{client.MaxWait(0), client.MaxWait(time.Minute), client.SkipSuspects()} {
		require.ErrorIs(t, q.Work(ctx, lasting(0), option), client.ErrBadRequest)
	}
}
