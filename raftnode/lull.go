package raftnode

import "time"

// Writes are heavy in a lullWindow in which heavyLog bytes or more are applied: some 8,000 small puts a second. A lull is lightWindows in a row
// that are not, or a single one with less than idleLog. A window outlasts an election.
//
// One light window says nothing of the callers. While the leader collects the garbage of ten million keys, for two to four seconds, a
// full load gets a quarter as far or less. All members would take that for a lull at once, and write their snapshots together beside the load.
const (
	lullWindow   = 3 * time.Second
	heavyLog     = 3 << 20
	idleLog      = heavyLog / 32
	lightWindows = 4
	// A window is counted in ticks, not by the clock. Those that a process misses are lost, so it does not take it for a lull that it stood still.
	lullTick = 10 * time.Millisecond
	// While writes wait, it is the cluster that is slow and not its callers: a disk stalls, or another member writes its snapshot. So
	// waitingTicks such ticks count as one. They do count, because over a slow network some write always waits.
	waitingTicks = 4
)

// waitForLull puts off a snapshot that is due while writes are heavy, or until done is closed. Many small keys make a small file that takes
// long to write, and by span alone a node under full load would spend a third of its time on that. Under lighter writes it has the
// time, and a short log is worth more. state returns Stats.Bytes of the store, and free the room on the disk. It reports
// whether only a lack of room has ended the wait.
//
// A snapshot that has waited for SnapshotBytes more and found no lull is late, and does not rest: beside a full load that
// ends it in half the time, and writes are about as slow either way while it lasts.
func (s *snapshotter) waitForLull(done <-chan struct{}, state, free func() uint64, writesWait func() bool) (shortOfRoom bool) {
	tick := time.NewTicker(lullTick)
	defer tick.Stop()
	before, _ := s.due()
	first := state() // new keys add more to it than to the log, which would never catch up
	light := 0       // windows in a row
	for {
		size := min(first, state())
		if !s.mayWait(size) {
			return false
		}
		if !hasRoom(size, free()) {
			return true
		}
		if !s.awaitWindow(tick.C, done, before, writesWait) {
			return false
		}
		now, _ := s.due()
		if light++; now-before >= heavyLog {
			light = 0
		}
		if light == lightWindows || now-before < idleLog { // also if the state was replaced
			s.mu.Lock()
			s.putOff = max(0, s.bytes-s.next)
			s.mu.Unlock()
			return false
		}
		before = now
	}
}

// awaitWindow returns true at the end of a window before which so many bytes were applied, or false once done is closed. Writes that
// wait make a window longer only until it is heavy.
func (s *snapshotter) awaitWindow(tick <-chan time.Time, done <-chan struct{}, before int64, writesWait func() bool) bool {
	for passed, counted := time.Duration(0), time.Duration(0); counted < lullWindow; {
		select {
		case <-tick:
		case <-done:
			return false
		}
		if passed += lullTick; writesWait() {
			counted += lullTick / waitingTicks
		} else {
			counted += lullTick
		}
		if now, _ := s.due(); passed >= lullWindow && now-before >= heavyLog {
			break
		}
	}
	return true
}

// mayWait says whether the log may grow further: to the size of the state, less the share that was drawn.
func (s *snapshotter) mayWait(state uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	most := float64(state) * float64(s.next) / float64(s.span())
	return s.patient && float64(s.unsaved+s.bytes) < most
}

// writesWait says that this member has entries that are not applied yet, or no leader to take any.
func (n *Node) writesWait() bool {
	_, leader := n.raft.LeaderWithID()
	return leader == "" || n.raft.LastIndex() > n.store.Index()
}
