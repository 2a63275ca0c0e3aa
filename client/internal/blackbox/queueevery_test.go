package blackbox

import (
	"context"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// schedules runs Every on the queue "ticks". Its times are seconds since a full minute.
type schedules struct {
	t       *testing.T
	cluster *trivettest.Cluster
	origin  time.Time
	running sync.WaitGroup
}

func withSchedules(t *testing.T, f func(*schedules)) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		enqueue(t, c.Queue("waits for the cluster"), "")
		f(&schedules{t: t, cluster: cluster, origin: time.Now().Truncate(time.Minute)})
	})
}

func (s *schedules) at(second int) time.Time {
	return s.origin.Add(time.Duration(second) * time.Second)
}

// run starts an instance that runs between two times. Its member's clock is ahead by skew.
func (s *schedules) run(from, until, period int, skew time.Duration) {
	cfg := client.Config{Endpoints: s.cluster.Endpoints(), Transport: skewedClock{s.cluster.Transport(), skew}, Logger: slog.New(slog.DiscardHandler)}
	q := open(s.t, cfg).Queue("ticks")
	s.running.Go(func() {
		time.Sleep(time.Until(s.at(from)))
		ctx, cancel := context.WithDeadline(s.t.Context(), s.at(until))
		defer cancel()
		if err := q.Every(ctx, time.Duration(period)*time.Second); err != nil {
			s.t.Error(err)
		}
	})
}

// jobs waits for the instances, and returns the periods that were enqueued.
func (s *schedules) jobs() (seconds []int) {
	s.running.Wait()
	jobs, err := s.cluster.Client().Queue("ticks").ReceiveBatch(s.t.Context(), 100)
	require.NoError(s.t, err)
	for _, job := range jobs {
		ms, err := strconv.ParseInt(string(job.Value()), 10, 64)
		require.NoError(s.t, err)
		seconds = append(seconds, int(time.UnixMilli(ms).Sub(s.origin)/time.Second))
	}
	return seconds
}

// skewedClock makes a member report the time that keys have left as if its clock were ahead.
type skewedClock struct {
	http.RoundTripper
	ahead time.Duration
}

func (s skewedClock) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.RoundTripper.RoundTrip(r)
	if err == nil {
		if ms, err := strconv.ParseInt(resp.Header.Get("Trivet-Remaining"), 10, 64); err == nil {
			resp.Header.Set("Trivet-Remaining", strconv.FormatInt(ms-s.ahead.Milliseconds(), 10))
		}
	}
	return resp, err
}

func TestQueueEveryEnqueuesOneJobPerPeriod(t *testing.T) {
	withSchedules(t, func(s *schedules) {
		for i := range 6 {
			s.run(11+i/3*5, 25+i, 4, time.Duration(i-3)*10*time.Millisecond)
		}
		s.cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"), trivettest.Times(5))
		require.Equal(t, []int{8, 12, 16, 20, 24, 28}, s.jobs())
	})
}

func TestQueueEverySkipsThePeriodsOfAnOutage(t *testing.T) {
	withSchedules(t, func(s *schedules) {
		s.run(11, 55, 10, 0)
		time.Sleep(time.Until(s.at(15)))
		s.cluster.Kill(0)
		time.Sleep(time.Until(s.at(42)))
		s.cluster.Restart(0)
		require.Equal(t, []int{10, 40, 50}, s.jobs())
	})
}

func TestQueueEveryRunsSchedulesWithDifferentPeriodsOnOneQueue(t *testing.T) {
	withSchedules(t, func(s *schedules) {
		s.run(11, 41, 10, 0)
		s.run(25, 34, 3, 0)
		require.Equal(t, []int{10, 20, 24, 27, 30, 33, 40}, s.jobs())
	})
}

func TestQueueEveryRecoversFromAMembersWrongClock(t *testing.T) {
	withSchedules(t, func(s *schedules) {
		s.run(11, 35, 10, 0)
		s.run(13, 15, 10, time.Hour)
		require.Equal(t, []int{10, 3610, 20, 30}, s.jobs())
	})
}

// Services of release 0.6 kept the same key themselves, without an expiry.
func TestQueueEveryAdoptsAScheduleKeyWithoutAnExpiry(t *testing.T) {
	withSchedules(t, func(s *schedules) {
		mustPut(s.t, s.cluster.Client(), "schedules/ticks", strconv.FormatInt(s.at(10).UnixMilli(), 10))
		s.run(11, 25, 10, 0)
		require.Equal(t, []int{20}, s.jobs())
	})
}

func TestQueueEveryReturnsOnPermanentErrors(t *testing.T) {
	r := newSecuredRealm(t, 1)
	secret, err := CreateOrdersToken(within(t), open(t, r.config()))
	require.NoError(t, err)
	cfg := r.config()
	cfg.Token = secret
	c := open(t, cfg)
	require.ErrorIs(t, c.Queue("ticks").Every(within(t), time.Second), client.ErrPermissionDenied)
	for _, period := range []time.Duration{-time.Second, 0, 60, 999 * time.Millisecond, time.Second + 1} {
		require.ErrorIs(t, c.Queue("ticks").Every(within(t), period), client.ErrBadRequest, period)
	}
	require.ErrorIs(t, c.Queue("").Every(within(t), time.Second), client.ErrBadRequest)

	admin, ended := open(t, r.config()), make(chan error)
	go func() { ended <- admin.Queue("ticks").Every(t.Context(), time.Hour) }()
	receive(t, admin.Queue("ticks"))
	require.NoError(t, admin.Close())
	require.ErrorIs(t, <-ended, client.ErrClosed)
}
