package gate

import (
	"context"
	"sync"
	"time"

	"trivet/internal/trivetpb"
)

// isolationCheckInterval is how often the leader is checked while requests wait.
const isolationCheckInterval = 250 * time.Millisecond

// ErrIsolated is the cause of a context that UntilIsolated has canceled. It must not be modified.
var ErrIsolated = &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "this member cannot reach a leader or is far behind, and may miss changes: retry on another member"}

// leaderWaits tracks the active contexts returned by UntilIsolated. They share one timer, which runs only while
// at least one is active.
type leaderWaits struct {
	mu        sync.Mutex
	all       map[*leaderWait]struct{}
	timer     *time.Timer
	reachedAt time.Time
}

type leaderWait struct {
	began   time.Time
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

// UntilIsolated returns a context for a request that waits for the local state to change. If the member cannot
// reach a leader or is Lagging for longer than timeout during the request, the context is canceled with
// ErrIsolated, because the rest of the cluster may have moved on. The caller must call the returned function.
//
// Stale reads do not use it, and neither do lock requests without an identity, so those keep waiting.
func (g *Gate) UntilIsolated(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	waits, w := &g.waits, &leaderWait{time.Now(), timeout, cancel}
	waits.mu.Lock()
	defer waits.mu.Unlock()
	if len(waits.all) == 0 {
		waits.all, waits.timer = map[*leaderWait]struct{}{}, time.AfterFunc(isolationCheckInterval, g.endIsolatedWaits)
	}
	waits.all[w] = struct{}{}
	return ctx, func() {
		cancel(nil)
		waits.mu.Lock()
		defer waits.mu.Unlock()
		if delete(waits.all, w); len(waits.all) == 0 {
			waits.timer.Stop()
		}
	}
}

func (g *Gate) endIsolatedWaits() {
	waits, reached, now := &g.waits, g.node.ReachesLeader() && !g.node.Lagging(), time.Now()
	waits.mu.Lock()
	defer waits.mu.Unlock()
	if len(waits.all) > 0 {
		waits.timer.Reset(isolationCheckInterval)
	}
	if reached {
		waits.reachedAt = now
		return
	}
	for w := range waits.all {
		if min(now.Sub(waits.reachedAt), now.Sub(w.began)) > w.timeout {
			w.cancel(ErrIsolated)
		}
	}
}

// Isolated reports whether UntilIsolated has canceled the context.
func Isolated(ctx context.Context) bool { return context.Cause(ctx) == error(ErrIsolated) }
