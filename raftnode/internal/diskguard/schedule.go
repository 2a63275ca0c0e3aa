package diskguard

import (
	"math/rand/v2"
	"sync"
	"time"
)

// schedule decides when a snapshot is due, by the bytes applied since the last one. They include the work of
// commands that take longer than their size suggests (store.Store.Work).
//
// A snapshot's cost grows with the state, not with the writes. So a large snapshot waits for as much log as its
// own size (span), and under heavy writes for more (lull.go). The price is a longer replay at startup, so a
// limit below DefaultLogBytes disables both delays. The disk's budget bounds all of this.
//
// Members apply the same entries, and would all take their snapshots at once. So each lowers its threshold by
// up to a quarter at random.
type schedule struct {
	wake  chan struct{} // signaled when a snapshot is due; capacity 1
	limit int64

	mu            sync.Mutex
	mayDefer      bool  // set if a large state may defer its snapshot beyond limit
	bound         int64 // Budget.LogBytes; 0 for none
	size          int64 // file size of the latest snapshot
	next          int64 // the threshold for the next snapshot: span minus this member's jitter
	bytes         int64 // log bytes applied since the last snapshot attempt
	unsaved       int64 // log bytes applied between the last successful snapshot and the last attempt
	deferredBytes int64 // the part of bytes applied while waiting for a lull
	stopping      bool  // set once the member's final snapshot, before it stops, is being taken
}

func newSchedule(limit int64) *schedule {
	s := &schedule{limit: limit, mayDefer: limit >= DefaultLogBytes, wake: make(chan struct{}, 1)}
	s.pickThreshold(0)
	return s
}

// DefaultLogBytes is the default size of the log between two snapshots. With a smaller limit, snapshots are
// never deferred.
const DefaultLogBytes = 256 << 20

// largeSnapshot is the file size above which the log between snapshots grows with the snapshot (see span). Up
// to this size, which holds at least about two million keys, a snapshot is quick enough to follow the
// configured limit.
const largeSnapshot = 256 << 20

// span returns the bytes of log between two snapshots, before jitter.
func (s *schedule) span() int64 {
	if s.mayDefer && s.size > largeSnapshot {
		return max(s.limit, s.size)
	}
	return s.limit
}

// pickThreshold picks a random threshold for the next snapshot, given the size of the latest.
func (s *schedule) pickThreshold(size int64) {
	s.size, s.deferredBytes = size, 0
	s.next = s.span() - rand.N(s.span()/4+1)
}

// staggered reduces a number of bytes by the same fraction as this member's jitter reduces span.
func (s *schedule) staggered(bytes int64) int64 {
	return int64(float64(bytes) * float64(s.next) / float64(s.span()))
}

func (s *schedule) threshold() int64 {
	if s.bound == 0 {
		return s.next
	}
	return min(s.next, max(1, s.staggered(s.bound)))
}

func (s *schedule) setBound(bytes uint64) {
	s.mu.Lock()
	s.bound = int64(bytes)
	s.mu.Unlock()
	s.applied(0)
}

func (s *schedule) applied(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += int64(bytes)
	if s.bytes >= s.threshold() {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// dueAfter makes the next snapshot due now if at least the given number of bytes were applied since the last
// attempt.
func (s *schedule) dueAfter(bytes int64) {
	s.mu.Lock()
	if s.bytes >= bytes {
		s.next = min(s.next, bytes)
	}
	s.mu.Unlock()
	s.applied(0)
}

// restored resets the schedule after the state was replaced by a snapshot of size bytes.
func (s *schedule) restored(size int64) {
	s.mu.Lock()
	s.bytes, s.unsaved = 0, 0
	s.pickThreshold(size)
	s.mu.Unlock()
}

// ended records a snapshot attempt. before is the value of s.bytes when it began, and size is the size of the
// latest snapshot.
func (s *schedule) ended(before, size int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = min(before, s.bytes) // a restore may have reset the count
	s.bytes -= before
	if s.unsaved += before; err == nil {
		s.unsaved = 0
	}
	s.pickThreshold(size)
}

// behind returns the bytes applied since the latest successful snapshot.
func (s *schedule) behind() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsaved + s.bytes
}

// late reports whether the snapshot being written is overdue, and so must run at full speed: the member is
// stopping, or the log has grown by limit beyond span, not counting a successful wait for a lull.
func (s *schedule) late() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping || s.bytes-s.deferredBytes >= s.span()+s.limit
}

// beginFinalSnapshot reports whether a stopping member should take a final snapshot. If so, no other snapshot
// becomes due.
func (s *schedule) beginFinalSnapshot(stateBytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = s.unsaved+s.bytes >= s.limit/StopShare && stateBytes <= maxStopBytes
	return s.stopping
}

// due returns the bytes applied since the last attempt, and whether a snapshot is due.
func (s *schedule) due() (bytes int64, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, s.bytes >= s.threshold() && !s.stopping
}

func (s *schedule) isDue() bool {
	_, due := s.due()
	return due
}

// A stopping member takes a snapshot if that is quick and shortens the next start. Replaying a log takes about
// three times as long as loading the resulting snapshot, and a stop is usually followed by a restart.
const (
	// A stopping member takes a snapshot only if at least 1/StopShare of Config.LogBytes was applied since the
	// last one. A shorter log is replayed quickly.
	StopShare = 16
	// maxStopBytes is the largest state, by Stats.Bytes, that is written at a stop, in a second or two. A
	// larger one would exceed the shutdown timeout.
	maxStopBytes = 512 << 20
)

// takeSnapshots takes each snapshot that becomes due, after waiting for a lull if it may be deferred. It runs
// until the member stops.
func (g *Guard) takeSnapshots() {
	backlog := func() uint64 { return g.Budget().BacklogBytes }
	for {
		select {
		case <-g.schedule.wake:
		case <-g.nextRetry():
			g.schedule.dueAfter(1)
		case <-g.ctx.Done():
			return
		}
		woke := time.Now()
		if g.schedule.isDue() && g.schedule.waitForLull(g.ctx.Done(), g.stateBytes, backlog) {
			g.cfg.Log.Info("not enough disk space to defer a snapshot; if heavy writes are slow, free five times the size of the state",
				"state_bytes", g.stateBytes(), "free_bytes", g.Budget().FreeBytes)
		}
		before, due := g.schedule.due()
		if !due || g.ctx.Err() != nil {
			continue
		}
		if waited := time.Since(woke); waited > 2*lullWindow {
			g.cfg.Log.Info("taking a snapshot that was deferred by heavy writes", "waited", waited.Round(time.Second), "log_bytes", g.schedule.behind(), "gives_way", !g.schedule.late())
		}
		start := time.Now()
		err := g.member.TakeSnapshot()
		g.schedule.ended(before, int64(g.member.Snapshots().LatestBytes), err)
		g.restAfter(time.Since(start))
	}
}
func (g *Guard) stateBytes() uint64 { return g.cfg.Store.Stats().Bytes }

// Applied counts an entry's replay cost toward the next snapshot. Only the state machine may call it.
func (g *Guard) Applied(cost uint64) {
	staged := g.cfg.Store.UploadBytes()
	// The chunks of an uploaded backup count only when the upload ends. Until then, every snapshot would have
	// to contain them.
	g.schedule.applied(int(cost + g.staged - staged))
	if staged < g.staged && g.stateBytes() >= slackBytes {
		g.schedule.dueAfter(1) // snapshot now: the quota depends on how well the restored state compresses
	}
	g.staged = staged
}

// Restored records that the state was replaced by a snapshot. Only the state machine may call it.
func (g *Guard) Restored(fileBytes int64) {
	g.Wrote(g.RetainedBytes(), uint64(fileBytes), nil)
	g.staged = g.cfg.Store.UploadBytes()
	g.schedule.restored(int64(g.member.Snapshots().LatestBytes))
}

// Behind returns the total cost that Applied has counted since the latest successful snapshot, in bytes.
func (g *Guard) Behind() int64 { return g.schedule.behind() }

// SnapshotBeforeStop reports whether a stopping member should take a final snapshot. If so, no other snapshot
// becomes due.
func (g *Guard) SnapshotBeforeStop() bool { return g.schedule.beginFinalSnapshot(g.stateBytes()) }

// Postpone raises the threshold so far that the log triggers no further snapshot. It is for tests.
func (g *Guard) Postpone() {
	g.schedule.mu.Lock()
	defer g.schedule.mu.Unlock()
	g.schedule.limit, g.schedule.next = 1<<40, 1<<40
}
