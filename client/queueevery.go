package client

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"trivet/internal/trivetpb"
)

// The key schedules/QUEUE holds the start of the last period that was enqueued, in Unix milliseconds. It
// expires at the fixed time scheduleEnd, so a client can compute the member's clock from the key's remaining
// time. Any client can share a schedule if it repeats these steps, as the TypeScript and Python clients do:
//
//  1. Get the key. The member's time is scheduleEnd (2200-01-01T00:00:00Z) minus the milliseconds in the header
//     Trivet-Remaining. If the key is missing or has no expiry, write it with that expiry and its current value,
//     or 0, on the condition that it is unchanged. Then get it again.
//  2. Round the member's time down to a multiple of the period. A job is due if the key's value is lower than
//     that, or if it is ahead of the member's time by more than a period plus maxScheduleSkew.
//  3. If a job is due, send one transaction that stores the rounded time in the key, with the same expiry, and
//     enqueues a job with that time as its value. Make it conditional on the key's mod_revision from step 1.
//     If the condition fails, another process has written the key, so start over.
//  4. Sleep until the period ends, but at most for maxScheduleSleep.
const (
	schedulesPrefix = "schedules/"
	// maxScheduleSleep limits how late a job can be after the process was suspended or a clock was corrected.
	maxScheduleSleep = time.Minute
	// maxScheduleSkew is the tolerated clock skew between members. A recorded start time later than now +
	// period + maxScheduleSkew came from a wrong clock, and is overwritten.
	maxScheduleSkew = time.Minute
	scheduleRetry   = time.Second
)

var scheduleEnd = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Every enqueues one job per period until ctx is done, however many processes call it for the queue. The job's
// value is the start of its period in Unix milliseconds. Run [Queue.Work] to process the jobs.
//
// The period is a whole number of milliseconds, and at least a second. Periods are counted from the Unix epoch
// by the members' clocks, so the caller's clock has no effect. The current period is enqueued at once unless
// its job was already enqueued. Periods in which no process reaches the cluster are skipped. A queue has one
// schedule: if processes use different periods, a job is enqueued whenever any of those periods starts.
//
// If a member's clock is wrong, jobs can be early by as much. If the error exceeds a period plus a minute, a
// period can get more than one job.
//
// The token needs to write the queue and the key schedules/NAME. Failures are logged as in Work, and retried.
// Every returns nil when ctx is done. It returns an error if the client is closed, or if the cluster refuses
// the schedule at the start.
func (q *Queue) Every(ctx context.Context, period time.Duration) error {
	op := "schedule on queue " + quoteShort(q.name)
	if e := q.check(op); e != nil {
		return e
	}
	if period < time.Second || period%time.Millisecond != 0 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "the period must be a whole number of milliseconds, and at least a second")
	}
	ctx, detach, err := q.c.attach(ctx)
	if err != nil {
		return (&request{op: op}).contextError(err, &attemptLog{})
	}
	defer detach()
	for accepted := false; ctx.Err() == nil; {
		pause, err := q.enqueuePeriod(ctx, op, period)
		switch {
		case err == nil:
			accepted = true
		case ctx.Err() != nil:
		case errors.Is(err, ErrClosed), !accepted && (errors.Is(err, ErrDenied) || errors.Is(err, ErrBadRequest)):
			return err
		default:
			q.c.loggerOrDefault().Warn("trivet: scheduling a job failed; retrying", "queue", q.name, "error", err)
			pause = scheduleRetry
		}
		sleep(ctx, min(pause, maxScheduleSleep))
	}
	if context.Cause(ctx) == ErrClosed {
		return (&request{op: op}).contextError(ErrClosed, &attemptLog{})
	}
	return nil
}

// enqueuePeriod enqueues the job of the current period unless that was already done, and returns the time until
// the next check.
func (q *Queue) enqueuePeriod(ctx context.Context, op string, period time.Duration) (time.Duration, error) {
	// Each round has its own timeout, however distant the caller's deadline is.
	ctx, cancel := context.WithTimeout(ctx, q.c.cfg.Timeout)
	defer cancel()
	item, now, err := q.readSchedule(ctx, op)
	if err == nil && now == 0 { // the key is new, or was written without the expiry
		_, err = q.c.Txn().If(Unchanged(item)).Then(OpPut(item.Key, item.Value, WithExpiresAt(scheduleEnd))).Commit(ctx)
		if err == nil {
			item, now, err = q.readSchedule(ctx, op)
		}
		if err == nil && now == 0 {
			err = errors.New("trivet: " + op + ": another program writes " + quoteShort(item.Key) + " without its expiry")
		}
	}
	if err != nil {
		return 0, err
	}
	elapsed := now % period.Milliseconds()
	end := time.Now().Add(period - time.Duration(elapsed)*time.Millisecond)
	last, _ := strconv.ParseInt(string(item.Value), 10, 64)
	if start := now - elapsed; last < start || last > now+period.Milliseconds()+maxScheduleSkew.Milliseconds() {
		value := strconv.AppendInt(nil, start, 10)
		result, err := q.c.Txn().If(Unchanged(item)).Then(OpPut(item.Key, value, WithExpiresAt(scheduleEnd)), q.OpEnqueue(value)).Commit(ctx)
		if err != nil || !result.Succeeded {
			return 0, err
		}
	}
	return time.Until(end), nil
}

// readSchedule returns the schedule's item and the member's clock in Unix milliseconds. The clock is 0 if the
// key has no expiry to compute it from. A missing key is returned with the value "0".
func (q *Queue) readSchedule(ctx context.Context, op string) (item Item, now int64, err error) {
	key := schedulesPrefix + q.name
	r := &request{op: op, method: http.MethodGet, path: keyPath(key), header: http.Header{"Accept": {octetStream}}}
	r.decode = func(a *response) (err error) {
		now = 0
		if remaining, err := strconv.ParseInt(a.header.Get("Trivet-Remaining"), 10, 64); err == nil {
			now = scheduleEnd.UnixMilli() - remaining
		}
		item, err = itemOfHeaders(key, a)
		return err
	}
	if err = q.c.do(ctx, r); errors.Is(err, ErrNotFound) {
		return Item{Key: key, Value: []byte("0")}, 0, nil
	}
	return item, now, err
}
