package poolcmd

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
)

// killAfter is how long the command may be hung before --kill-hung kills it. After its removal from the pool, the
// command thus has as long again to recover without load.
func (r *poolRun) killAfter() time.Duration { return 2 * r.hung }

// awaitLastingHang returns a channel that is closed once the command should be killed. Checking stops when ctx is
// done, and is disabled without --kill-hung.
func (r *poolRun) awaitLastingHang(ctx context.Context) <-chan struct{} {
	if !r.killHung {
		return nil
	}
	var drained atomic.Bool // the last published state, which outlasts the instance's removal
	go r.followInstance(ctx, func(item client.Item) {
		var in struct{ State client.InstanceState }
		if json.Unmarshal(item.Value, &in) == nil {
			drained.Store(in.State != client.InstanceReady)
		}
	})
	watch := hangWatch{
		limit: r.killAfter(), interval: r.hung / 10, timeout: r.healthTimeout, check: r.checkHealth, started: r.passedCheck.Load,
		lastResponse: func() time.Time { return *r.aliveAt.Load() },
		excused:      func(ctx context.Context) bool { return drained.Load() || !r.clusterServes(ctx) },
	}
	lasts := make(chan struct{})
	go func() {
		if watch.await(ctx) {
			close(lasts)
		}
	}()
	return lasts
}

// clusterServes reports whether the cluster responds to a linearizable read. A denial counts, or an expired token
// would excuse every hang.
func (r *poolRun) clusterServes(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	_, err := r.client.Get(ctx, r.key())
	return err == nil || errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrDenied)
}

// hangWatch tells a command that stays hung from one that is starting, drained, or waiting for the cluster.
type hangWatch struct {
	// limit is how long the command may be silent. interval is the pause between checks, and timeout limits each.
	limit, interval, timeout time.Duration
	check                    func(context.Context) error
	// started reports whether the command has passed any check. It may hang before this watch makes its first.
	started func() bool
	// lastResponse returns when the command last responded to any check, including those for the membership.
	// It is called only once the command has started.
	lastResponse func() time.Time
	// excused reports whether the command has a reason to be silent at present.
	excused func(context.Context) bool
}

// await returns true once the command has passed a check, and has later been silent for the limit without an excuse.
// A response with a failing status is not silence. It returns false when ctx is done.
func (w hangWatch) await(ctx context.Context) bool {
	var silent time.Duration
	for wasExcused := false; silent < w.limit; {
		began := time.Now()
		select {
		case <-time.After(w.interval):
		case <-ctx.Done():
			return false
		}
		err := w.check(ctx)
		_, responded := errors.AsType[statusError](err)
		if !w.started() || err == nil || responded {
			silent, wasExcused = 0, false
			continue
		}
		// If this process was paused too, the pause says nothing about the command.
		silent += min(time.Since(began), w.interval+w.timeout)
		silent = min(silent, time.Since(w.lastResponse()))
		excused := w.excused(ctx)
		if excused || wasExcused { // the excuse may have held for most of this check
			silent = 0
		}
		wasExcused = excused
	}
	return ctx.Err() == nil
}
