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

type endJob func(context.Context, *client.Client, *client.Job) error

// jobOutage is the outcome of workThroughOutage.
type jobOutage struct {
	// err is the result of ending the first job, and runs lists the jobs that the handler was called for.
	err  error
	runs []string
}

// workThroughOutage calls cutOffWorker for two jobs of one group. If deleted is set, the first job is deleted
// during the outage.
func workThroughOutage(t *testing.T, cluster *trivettest.Cluster, fault trivettest.Fault, deleted bool, end endJob, opts ...client.WorkOption) jobOutage {
	q := cluster.Client().Queue("q")
	first := enqueue(t, q, "first", client.Group("g"))
	enqueue(t, q, "next", client.Group("g"))
	return cutOffWorker(t, cluster, fault, func() {
		if deleted {
			require.NoError(t, q.Delete(t.Context(), first))
		}
	}, end, opts...)
}

// cutOffWorker runs a worker for the queue q. When the handler calls end for the first job, the worker's writes
// meet the fault, and it is then cut off until its session has expired. By default, the visibility timeout
// outlasts that.
func cutOffWorker(t *testing.T, cluster *trivettest.Cluster, fault trivettest.Fault, meanwhile func(), end endJob, opts ...client.WorkOption) (o jobOutage) {
	worker, g := gated(t, cluster)
	started := make(chan struct{}, 9)
	stop := startWork(t, worker.Queue("q"), func(ctx context.Context, job *client.Job) error {
		if o.runs = append(o.runs, string(job.Value())); len(o.runs) > 1 {
			return nil
		}
		cluster.Fail(trivettest.AnyMember, fault, trivettest.To("POST /v1/batch"), trivettest.Times(1000))
		started <- struct{}{}
		o.err = end(ctx, worker, job)
		return o.err
	}, append([]client.WorkOption{client.Visibility(time.Hour)}, opts...)...)
	<-started
	time.Sleep(time.Second)
	g.close()
	cluster.Heal()
	meanwhile()
	time.Sleep(90 * time.Second)
	g.open()
	time.Sleep(15 * time.Second)
	stop()
	return o
}

func TestEndingAJobReportsAnUnknownOutcomeIfItsSessionExpires(t *testing.T) {
	longtest.Skip(t)
	result := client.OpIncrement("results", 1, client.Max(1))
	for name, end := range map[string]endJob{
		"Done": func(ctx context.Context, _ *client.Client, job *client.Job) error { return job.Done(ctx, result) },
		"Done twice": func(ctx context.Context, _ *client.Client, job *client.Job) error {
			_ = job.Done(ctx, result)
			return job.Done(ctx, result)
		},
		"OpDone": func(ctx context.Context, c *client.Client, job *client.Job) error {
			_, err := c.Update(ctx, func(tx *client.Tx) error { return tx.Do(job.OpDone(), result) })
			return err
		},
		"ReleaseAfter": func(ctx context.Context, _ *client.Client, job *client.Job) error {
			return job.ReleaseAfter(ctx, 0, client.AsDeadLetter())
		},
	} {
		t.Run(name, func(t *testing.T) {
			alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
				o := workThroughOutage(t, cluster, trivettest.LoseAnswer(), false, end)
				require.Equal(t, []string{"first", "next"}, o.runs)
				if name == "ReleaseAfter" {
					requireStats(t, c.Queue("q"), client.QueueStats{Dead: 1})
				} else {
					requireStats(t, c.Queue("q"), client.QueueStats{})
					require.Equal(t, "1", string(mustGet(t, c, "results").Value))
				}
				requireError(t, o.err, client.Unknown)
				require.NotErrorIs(t, o.err, client.ErrJobLost)
			})
		})
	}
}

// The handler's context is canceled with ErrJobLost during Done. The error must not match that cause, which
// would mean that nothing was written.
func TestJobDoneReportsAnUnknownOutcomeIfTheJobIsLostMeanwhile(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		o := workThroughOutage(t, cluster, trivettest.LoseAnswer(), false, func(ctx context.Context, _ *client.Client, job *client.Job) error {
			return job.Done(ctx, client.OpAdd("results", 1))
		}, client.Visibility(30*time.Second))
		require.Equal(t, []string{"first", "next"}, o.runs)
		require.Equal(t, "1", string(mustGet(t, c, "results").Value))
		requireError(t, o.err, client.Unknown, context.Canceled)
		require.NotErrorIs(t, o.err, client.ErrJobLost)
	})
}

func TestJobReleaseReportsAnUnknownOutcomeIfTheJobIsLostMeanwhile(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		o := workThroughOutage(t, cluster, trivettest.LoseAnswer(), false, func(ctx context.Context, _ *client.Client, job *client.Job) error {
			return job.ReleaseAfter(ctx, 0, client.AsDeadLetter())
		}, client.Visibility(30*time.Second))
		requireStats(t, c.Queue("q"), client.QueueStats{Dead: 1})
		requireError(t, o.err, client.Unknown, context.Canceled)
		require.NotErrorIs(t, o.err, client.ErrJobLost)
	})
}

// A retry that finds the job still in flight proves that the earlier attempt was not applied.
func TestJobDoneHasADefiniteOutcomeIfTheJobOutlastsItsSession(t *testing.T) {
	longtest.Skip(t)
	for name, delta := range map[string]int64{"accepted": 1, "rejected": 2} {
		t.Run(name, func(t *testing.T) {
			alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
				o := workThroughOutage(t, cluster, trivettest.LoseRequest(), false, func(ctx context.Context, _ *client.Client, job *client.Job) error {
					return job.Done(ctx, client.OpIncrement("results", delta, client.Max(1)))
				})
				if name == "accepted" {
					require.NoError(t, o.err)
					require.Equal(t, "1", string(mustGet(t, c, "results").Value))
				} else {
					requireError(t, o.err, client.NotApplied, client.ErrOutOfBounds)
				}
				requireStats(t, c.Queue("q"), client.QueueStats{})
			})
		})
	}
}

func returnNil(context.Context, *client.Client, *client.Job) error { return nil }

func TestWorkFreesTheGroupOfADeletedJobAfterItsSessionExpires(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		require.Equal(t, []string{"first", "next"}, workThroughOutage(t, cluster, trivettest.LoseRequest(), true, returnNil).runs)
		requireStats(t, c.Queue("q"), client.QueueStats{})
	})
}

// Work claims the next job in the commit of an acknowledgment. A claim that cannot be resolved has to expire.
// The jobs have no group, because the claim may precede the acknowledgment in that commit, and would then find nothing.
func TestJobClaimedWithAnUnresolvableAcknowledgmentIsRedelivered(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("q"), "first")
		enqueue(t, c.Queue("q"), "next")
		require.Equal(t, []string{"first"}, cutOffWorker(t, cluster, trivettest.LoseAnswer(), func() {}, returnNil, client.Visibility(3*time.Minute)).runs)
		job, err := c.Queue("q").Receive(t.Context(), client.MaxWait(2*time.Minute))
		require.NoError(t, err)
		require.Equal(t, "next", string(job.Value()))
		require.Equal(t, 2, job.Attempt())
	})
}
