package blackbox

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

func TestJobsAreListedAcrossPages(t *testing.T) {
	longtest.Skip(t)
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		q := c.Queue("q")
		var want, got []string
		for range 6 {
			want = append(want, enqueue(t, q, string(make([]byte, 1<<20))))
		}
		for job, err := range q.Jobs(t.Context(), client.JobReady) {
			require.NoError(t, err)
			got = append(got, job.ID)
		}
		require.Equal(t, want, got)

		noon := time.Date(2999, 1, 1, 12, 0, 0, 0, time.UTC)
		id := enqueue(t, q, "\xff", client.RunAt(noon), client.Group("g"), client.Unique("u"))
		job, err := q.Job(t.Context(), id)
		require.NoError(t, err)
		require.Equal(t, client.JobInfo{ID: id, State: client.JobDelayed, Value: []byte("\xff"), Group: "g", Unique: "u", RunAt: noon}, job)
	})
}

func TestQueuePausesAndResumesAndDeadLettersExpireAfterRetention(t *testing.T) {
	inEachMode(t, func(t *testing.T, _ *trivettest.Cluster, q *client.Queue) {
		ctx, id := t.Context(), enqueue(t, q, "")
		require.NoError(t, q.Pause(ctx))
		if _, err := q.Receive(ctx, client.MaxWait(time.Second)); !errors.Is(err, client.ErrBadRequest) { // a claim by key ignores a pause
			require.ErrorIs(t, err, client.ErrNotFound)
		}
		time.AfterFunc(time.Second, func() { _ = q.Resume(ctx) })
		job, err := q.Receive(ctx)
		require.NoError(t, err)
		require.NoError(t, job.ReleaseAfter(ctx, 0, client.AsDeadLetter()))

		require.NoError(t, q.SetDeadRetention(ctx, 10*time.Second))
		time.Sleep(5 * time.Second)
		info, err := q.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, []any{false, 10 * time.Second, uint64(1)}, []any{info.Paused, info.DeadRetention, info.Dead})
		time.Sleep(10 * time.Second)
		_, err = q.Job(ctx, id)
		require.ErrorIs(t, err, client.ErrJobNotFound)
	})
}
