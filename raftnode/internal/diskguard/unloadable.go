package diskguard

import "time"

// A snapshot that fails verification is discarded, so the log cannot be compacted. A bug has that effect on all
// members at once, until the faulty key or revision leaves the state. Meanwhile:
//
//   - The disk is Full as soon as it would be Low (budget.go). The cluster then refuses new data, while there is
//     still space for the snapshot that ends this.
//   - Attempts take at most a fifth of the time.
//   - A state that has changed is tried again even if the log hardly grows.
const (
	unloadableRest  = 4
	unloadableRetry = time.Minute
)

// Unloadable reports whether a snapshot has failed verification since the last one that was kept.
func (g *Guard) Unloadable() bool { return g.unloadable.Load() }

// restAfter pauses after an attempt that took so long, while snapshots fail verification.
func (g *Guard) restAfter(took time.Duration) {
	if g.Unloadable() {
		select {
		case <-time.After(unloadableRest * took):
		case <-g.ctx.Done():
		}
	}
}

// nextRetry returns a timer for the next attempt, or nil unless snapshots fail verification.
func (g *Guard) nextRetry() <-chan time.Time {
	if !g.Unloadable() {
		return nil
	}
	return time.After(unloadableRetry)
}
