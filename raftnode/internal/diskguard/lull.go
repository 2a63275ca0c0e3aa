package diskguard

import "time"

// A lull is a period of lullWindow in which less than heavyBytesPerSecond of log (about 8,000 small puts) is
// applied in every second. The window outlasts an election or a long garbage collection on the leader, which
// would otherwise start the snapshots of all members at once.
const (
	lullWindow          = 12 * time.Second
	heavyBytesPerSecond = 1 << 20
)

// waitForLull defers a due snapshot until a lull, because a member with many small keys would otherwise spend
// much of its time on snapshots under full load (BenchmarkSnapshotCost). It returns early if mayWait forbids
// further deferral, disk space runs low, the snapshot is no longer due, or done is closed, and reports whether
// disk space was the reason. state returns the store's Stats.Bytes and backlog the budget's BacklogBytes.
func (s *schedule) waitForLull(done <-chan struct{}, state, backlog func() uint64) (lowOnSpace bool) {
	before, _ := s.due()
	initial := state() // caps size: new keys grow the state faster than the log, so the log would never catch up
	// Count iterations instead of reading the clock, so that a paused process sees no lull.
	for quiet := time.Duration(0); quiet < lullWindow; {
		size := min(initial, state())
		if !s.mayWait(size) {
			return false
		}
		if uint64(s.behind()) >= backlog() {
			return true
		}
		select {
		case <-time.After(time.Second):
		case <-done:
			return false
		}
		now, due := s.due()
		if !due { // the state was replaced, or the member is stopping
			return false
		}
		if quiet += time.Second; now-before >= heavyBytesPerSecond {
			quiet = 0
		}
		before = now
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deferredBytes = max(0, s.bytes-s.threshold())
	return false
}

// mayWait reports whether a due snapshot may be deferred further. The log may grow to the size of the state,
// reduced by this member's jitter.
func (s *schedule) mayWait(state uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mayDefer && s.unsaved+s.bytes < s.staggered(int64(state))
}
