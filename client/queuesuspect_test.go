package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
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

// withoutSkip rejects skip_suspects, as an older member or a lower feature level does.
type withoutSkip struct {
	http.RoundTripper
	status int
	code   string
}

func (h withoutSkip) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v1/queues/q/receive" {
		return h.RoundTripper.RoundTrip(r)
	}
	body, _ := io.ReadAll(r.Body)
	_ = r.Body.Close()
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(bytes.Replace(body, []byte("skip_suspects"), []byte("unknown_field"), 1)))
	res, err := h.RoundTripper.RoundTrip(r)
	if err == nil && res.StatusCode == http.StatusBadRequest {
		_ = res.Body.Close()
		problem := fmt.Sprintf(`{"status":%d,"code":%q,"outcome":"not_applied"}`, h.status, h.code)
		res.StatusCode, res.Body, res.ContentLength = h.status, io.NopCloser(strings.NewReader(problem)), int64(len(problem))
	}
	return res, err
}

func TestJobsThatTimedOutTwiceRunOneAtATimeOnOlderClusters(t *testing.T) {
	for status, code := range map[int]string{400: "bad_request", 503: "upgrading"} {
		alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
			for range 3 {
				enqueue(t, c.Queue("q"), "")
			}
			timeOutTwice(t, cluster)
			cfg := cluster.Config()
			cfg.DialContext, cfg.Transport = nil, withoutSkip{cluster.Transport(), status, code}
			var suspects overlap
			defer startWork(t, open(t, cfg).Queue("q"), func(ctx context.Context, job *client.Job) error {
				defer suspects.enter()()
				return lasting(time.Second)(ctx, job)
			}, client.Concurrency(3))()
			time.Sleep(5 * time.Second)
			requireStats(t, c.Queue("q"), client.QueueStats{})
			require.False(t, suspects.seen.Load())
		})
	}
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
