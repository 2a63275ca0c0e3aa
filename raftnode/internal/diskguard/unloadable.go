package diskguard

import "time"

// A snapshot that fails verification is discarded, so the log cannot be compacted. A bug would have that effect
// on all members at once, until the faulty key or revision leaves the state. Meanwhile:
//
//   - The disk counts as Full as soon as it would be Low (budget.go). The cluster then refuses new data while
//     there is still space for the first snapshot that succeeds.
//   - Snapshot attempts take at most a fifth of the time (unloadableRest).
//   - If the state has changed, a snapshot is attempted every unloadableRetry, even if the log hardly grows.
const (
	unloadableRest  = 4
	unloadableRetry = time.Minute
)

// Unloadable reports whether a snapshot has failed verification since the last one that was kept.
func (g *Guard) Unloadable() bool { return g.unloadable.Load() }

// restAfter pauses in proportion to the duration of a snapshot attempt, if snapshots are failing verification.
func (g *Guard) restAfter(took time.Duration) {
	if g.Unloadable() {
		select {
		case <-time.After(unloadableRest * took):
		case <-g.ctx.Done():
		}
	}
}

// nextRetry returns a timer for the next snapshot attempt while snapshots are failing verification, and
// otherwise nil.
func (g *Guard) nextRetry() <-chan time.Time {
	if !g.Unloadable() {
		return nil
	}
	return time.After(unloadableRetry)
}
