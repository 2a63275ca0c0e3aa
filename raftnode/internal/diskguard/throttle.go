package diskguard

import (
	"time"

	"trivet/store"
)

// throttledBytesPerSecond is the rate at which the log may grow while writes are outrunning a snapshot
// (underPressure). Small entries, such as lease renewals, wait for the large ones before them.
const throttledBytesPerSecond = 4 << 20

// Writing records the view from which a snapshot is being written. Call it with nil when the snapshot has
// ended.
func (g *Guard) Writing(v *store.View) { g.view.Store(v) }

// Snapshotting reports whether the member is writing a snapshot of its own.
func (g *Guard) Snapshotting() bool { return g.view.Load() != nil }

// Urgent reports whether the snapshot being written must run at full speed, instead of being paced in favor of
// requests.
func (g *Guard) Urgent() bool { return g.schedule.late() || g.underPressure() }

// underPressure reports whether writes are outrunning a snapshot. Until it completes, the log cannot be
// compacted and overwritten values cannot be freed.
func (g *Guard) underPressure() bool {
	if !g.cfg.Managed {
		return false
	}
	v, memory, b := g.view.Load(), g.cfg.MemoryBytes, g.Budget()
	if v == nil {
		return b.State >= Low && g.schedule.isDue() // throttle even now: a busy member can fill a segment before the snapshot starts
	}
	// A deferred snapshot is late from its start. That is harmless as long as the log stays within
	// BacklogBytes.
	outrun := g.schedule.late() && (!g.schedule.mayDefer || uint64(g.Behind()) > b.BacklogBytes)
	return b.State >= Low || outrun || memory > 0 && v.PinnedBytes() > memory/16
}

// Throttle delays an append of the given size while writes are outrunning a snapshot, and triggers the
// measurements of disk space. It must be called before entries are appended, on the leader and on followers.
func (g *Guard) Throttle(bytes int) {
	if g.appended.Add(uint64(bytes))%CheckBytes < uint64(bytes) {
		select {
		case g.check <- struct{}{}:
		default:
		}
	}
	const step = 10 * time.Millisecond
	for left := time.Duration(bytes) * time.Second / throttledBytesPerSecond; left > 0 && g.underPressure() && g.ctx.Err() == nil; left -= step {
		time.Sleep(min(left, step))
	}
}

// AppendedBytes returns the total number of bytes passed to Throttle.
func (g *Guard) AppendedBytes() uint64 { return g.appended.Load() }
