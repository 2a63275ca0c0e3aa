package diskguard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A large snapshot, taken or received, delays the next until as much log was applied as its size. A smaller one
// has no effect.
func TestALargeSnapshotDelaysTheNext(t *testing.T) {
	const limit, large = DefaultLogBytes, 4 * largeSnapshot
	after := func(s *schedule) (bytes int64) {
		for due := false; !due; bytes, due = s.due() {
			s.applied(limit / 8)
		}
		return bytes
	}
	s := newSchedule(limit)
	require.LessOrEqual(t, after(s), int64(limit))
	for _, size := range []int64{large, largeSnapshot, large} {
		bytes, _ := s.due()
		s.ended(bytes, size, nil)
		most := int64(limit)
		if size > largeSnapshot {
			most = size
		}
		before := after(s)
		require.LessOrEqual(t, before, most)
		require.GreaterOrEqual(t, before, 3*most/4)
		require.False(t, s.late(), "while the next is written there is time")
		s.applied(int(limit + most/4))
		require.True(t, s.late())
	}
	s.restored(large)
	require.GreaterOrEqual(t, after(s), int64(3*large/4))

	s = newSchedule(2 * large)
	s.restored(large)
	require.GreaterOrEqual(t, after(s), int64(3*large/2), "who wants fewer has fewer")

	s = newSchedule(limit / 2)
	s.restored(large)
	require.LessOrEqual(t, after(s), int64(limit/2), "who wants more has more")
}

func TestHeavyWritesDeferALargeSnapshot(t *testing.T) {
	const (
		limit = DefaultLogBytes
		heavy = 8 << 20 // bytes per second
		state = 4 * limit
		full  = 3 * limit / heavy * time.Second // from the limit until the log is as large as the state
	)
	always := func(rate int) func(time.Duration) int { return func(time.Duration) int { return rate } }
	until := func(end time.Duration) func(time.Duration) int {
		return func(at time.Duration) int {
			if at < end {
				return heavy
			}
			return 1000
		}
	}
	for _, c := range []struct {
		name               string
		limit, state, free int64
		rate               func(at time.Duration) int
		grows              bool // whether the state grows faster than the log
		stops, restored    time.Duration
		least, most        time.Duration
		late, shortOfRoom  bool
	}{
		{name: "without end", limit: limit, state: state, free: 10 * state, rate: always(heavy), least: full, most: full + time.Second, late: true},
		{name: "new keys", limit: limit, state: state, grows: true, free: 10 * state, rate: always(heavy), least: full, most: full + time.Second, late: true},
		{name: "until the state is replaced", limit: limit, state: state, free: 10 * state, rate: always(heavy), restored: time.Second / 4, least: time.Second, most: time.Second},
		{name: "until a lull", limit: limit, state: state, free: 10 * state, rate: until(time.Minute), least: time.Minute + lullWindow, most: time.Minute + lullWindow},
		{name: "light writes", limit: limit, state: state, free: 10 * state, rate: always(heavyBytesPerSecond - 1), least: 12 * time.Second, most: 12 * time.Second},
		{name: "collections of ten seconds are no lull", limit: limit, state: state, free: 10 * state, least: full, most: 2*full + lullWindow, late: true,
			rate: func(at time.Duration) int { return max(heavyBytesPerSecond/16, int(at/(10*time.Second))%2*heavy) }},
		{name: "a stall of a second is no lull", limit: limit, state: state, free: 10 * state, least: full, most: 2*full + lullWindow, late: true,
			rate: func(at time.Duration) int { return int(at/time.Second) % 2 * heavy }},
		{name: "until the disk is short of room", limit: limit, state: state, free: 4*limit + 50*heavy, rate: always(heavy), least: 10 * time.Second, most: 10*time.Second + time.Second, shortOfRoom: true},
		{name: "until the member stops", limit: limit, state: state, free: 10 * state, rate: always(heavy), stops: time.Second, least: time.Second, most: time.Second},
		{name: "the room is not known", limit: limit, state: state, rate: always(heavy), shortOfRoom: true},
		{name: "a small state", limit: limit, state: limit, free: 10 * state, rate: always(heavy)},
		{name: "a lowered limit", limit: limit - 1, state: state, free: 10 * state, rate: always(heavy)},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSchedule(c.limit)
				s.next = c.limit
				s.applied(int(c.limit))
				began, stopped, done := time.Now(), make(chan struct{}), make(chan struct{})
				defer close(done)
				if c.stops > 0 {
					time.AfterFunc(c.stops, func() { close(stopped) })
				}
				if c.restored > 0 {
					time.AfterFunc(c.restored, func() { s.restored(0) })
				}
				go func() {
					for next := time.Second / 2; ; next = time.Second { // between two checks of waitForLull
						select {
						case <-time.After(next):
							s.applied(c.rate(time.Since(began)))
						case <-done:
							return
						}
					}
				}()
				shortOfRoom := s.waitForLull(stopped, func() uint64 {
					if c.grows {
						return uint64(c.state + 2*(s.behind()-c.limit))
					}
					return uint64(c.state)
				}, func() uint64 { return uint64(max(0, c.free-(s.behind()-c.limit))) / 4 })
				require.GreaterOrEqual(t, time.Since(began), c.least)
				require.LessOrEqual(t, time.Since(began), c.most)
				require.Equal(t, c.shortOfRoom, shortOfRoom)
				require.Equal(t, c.late, s.late())
				s.applied(int(c.limit))
				require.Equal(t, c.restored == 0, s.late(), "enough for another has come while it was written")

				// The time spent waiting is not credited to the next snapshot.
				bytes, _ := s.due()
				s.ended(bytes, 0, nil)
				s.applied(int(2 * c.limit))
				require.True(t, s.late())
			})
		})
	}
}

// A paused process applies nothing, however many callers wait.
func TestProcessPauseDoesNotCountAsALullInWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const state = 2 * DefaultLogBytes
		s := newSchedule(DefaultLogBytes)
		s.next = DefaultLogBytes
		s.applied(DefaultLogBytes)
		s.waitForLull(nil, func() uint64 { return state }, func() uint64 {
			time.Sleep(2 * lullWindow) // virtual
			time.AfterFunc(time.Second/2, func() { s.applied(state / 8) })
			return 10 * state
		})
		require.EqualValues(t, state, s.behind())
	})
}

// Members wait for different amounts under heavy writes too.
func TestADeferredSnapshotKeepsItsJitter(t *testing.T) {
	const state = 8 * DefaultLogBytes
	s := newSchedule(DefaultLogBytes)
	s.next = DefaultLogBytes * 3 / 4
	s.applied(state*3/4 - 1)
	require.True(t, s.mayWait(state))
	s.applied(1)
	require.False(t, s.mayWait(state))
}

// The log that a failed snapshot did not save still counts, so the retry is not deferred as long again.
func TestFailedSnapshotDoesNotResetTheCountOfLogBytesSinceTheLastOne(t *testing.T) {
	const state = 4 * DefaultLogBytes
	s := newSchedule(DefaultLogBytes)
	s.applied(state + 1)
	s.ended(state, 0, context.Canceled)
	_, due := s.due()
	require.False(t, due, "it is not tried again at once")
	require.EqualValues(t, state+1, s.behind())
	require.False(t, s.mayWait(state))
	require.True(t, s.beginFinalSnapshot(1), "a stop saves it")
	s.ended(1, 0, nil)
	require.Zero(t, s.behind())

	s.applied(state)
	s.ended(state, 0, context.Canceled)
	s.restored(0)
	require.Zero(t, s.behind())
}

func TestNoSnapshotIsDueWhileStopping(t *testing.T) {
	s := newSchedule(1 << 20)
	s.applied(1 << 20)
	require.True(t, s.beginFinalSnapshot(0))
	_, due := s.due()
	require.False(t, due)
}

// A state that would take long to write gets no snapshot at a stop.
func TestALargeStateGetsNoSnapshotAtShutdown(t *testing.T) {
	s := newSchedule(1 << 20)
	s.applied(1 << 20)
	require.False(t, s.beginFinalSnapshot(maxStopBytes+1))
	require.False(t, s.late())
	require.True(t, s.beginFinalSnapshot(maxStopBytes))
	require.True(t, s.late(), "it does not give way")
	s.restored(0)
	require.False(t, s.beginFinalSnapshot(0), "nothing was applied since")
}

// Members with the same log take their snapshots at different entries, and none later than configured.
func TestSnapshotsAreStaggered(t *testing.T) {
	const limit, each = 1 << 20, 1 << 10
	at := map[int]bool{}
	for range 10 {
		s := newSchedule(limit)
		entries := 0
		for due := false; !due; _, due = s.due() {
			s.applied(each)
			entries++
		}
		require.LessOrEqual(t, entries, limit/each)
		require.GreaterOrEqual(t, entries, 3*limit/each/4)
		at[entries] = true
	}
	require.Greater(t, len(at), 3)
}
