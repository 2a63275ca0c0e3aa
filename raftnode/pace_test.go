package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A snapshot gives way to other work, and to nothing else: it takes four times
// as long on a busy node, and no longer than it must on one that is idle, that is
// to stop, or if there is no time.
func TestPacedWorkGivesWay(t *testing.T) {
	const pieces = 1000 // of a millisecond
	for _, c := range []struct {
		name    string
		busy    func(piece int) bool
		hurry   func() bool
		stopped bool
		least   time.Duration
		most    time.Duration
	}{
		{name: "idle", busy: func(int) bool { return false }, least: time.Second, most: time.Second},
		{name: "busy", busy: func(int) bool { return true }, least: 3900 * time.Millisecond, most: 4 * time.Second},
		{name: "now and then", busy: func(i int) bool { return i%50 == 0 }, least: 3900 * time.Millisecond, most: 4 * time.Second},
		{name: "only at first", busy: func(i int) bool { return i == 0 }, least: time.Second + paceBusy/2, most: time.Second + paceBusy},
		{name: "in a hurry", busy: func(int) bool { return true }, hurry: func() bool { return true }, least: time.Second, most: time.Second},
		{name: "stopping", busy: func(int) bool { return true }, stopped: true, least: time.Second, most: time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				done := make(chan struct{})
				if c.stopped {
					close(done)
				}
				var served uint64
				start := time.Now()
				var written int
				p := newPacer(writerFunc(func(b []byte) (int, error) {
					written += len(b)
					return len(b), nil
				}), func() uint64 { return served }, c.hurry, done)
				for i := range pieces {
					if c.busy(i) {
						served++
					}
					time.Sleep(time.Millisecond) // the work, in virtual time
					n, err := p.Write([]byte("piece"))
					require.NoError(t, err)
					require.Equal(t, 5, n)
				}
				require.Equal(t, 5*pieces, written)
				took := time.Since(start)
				require.GreaterOrEqual(t, took, c.least)
				require.LessOrEqual(t, took, c.most)
			})
		})
	}
}

// However long a node is busy, and however slow what it writes to: a snapshot
// ends.
func TestPacedWorkEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var served uint64
		p := newPacer(writerFunc(func(b []byte) (int, error) { return len(b), nil }),
			func() uint64 { served++; return served }, nil, nil)
		start := time.Now()
		const pieces, each = 100_000, 10 * time.Millisecond
		for range pieces {
			time.Sleep(each)
			_, err := p.Write(nil)
			require.NoError(t, err)
		}
		rests := time.Since(start) - pieces*each
		require.GreaterOrEqual(t, rests, paceMost)
		require.Less(t, rests, paceMost+paceRest*paceLongest)
	})
}

// Members that apply the same do not take their snapshots at the same entry, and
// none later than it was told to.
func TestSnapshotsAreStaggered(t *testing.T) {
	const limit, each = 1 << 20, 1 << 10
	at := map[int]bool{}
	for range 10 {
		s := newSnapshotter(limit)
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

// TestALargeSnapshotPutsOffTheNext: until as much was applied as it has bytes, whether this
// member took it or got it, while one that is less than large has nothing to say.
func TestALargeSnapshotPutsOffTheNext(t *testing.T) {
	const limit, large = 1 << 20, 4 * largeSnapshot
	after := func(s *snapshotter) (bytes int64) {
		for due := false; !due; bytes, due = s.due() {
			s.applied(limit / 8)
		}
		return bytes
	}
	s := newSnapshotter(limit)
	require.LessOrEqual(t, after(s), int64(limit))
	for _, size := range []int64{large, largeSnapshot, large} {
		bytes, _ := s.due()
		s.taken(bytes, size)
		most := int64(limit)
		if size > largeSnapshot {
			most = size
		}
		before := after(s)
		require.LessOrEqual(t, before, most)
		require.GreaterOrEqual(t, before, 3*most/4)
		require.False(t, s.late(), "while the next is written there is time")
		s.applied(int(most + most/4))
		require.True(t, s.late())
	}
	s.restored(large)
	require.GreaterOrEqual(t, after(s), int64(3*large/4))

	s = newSnapshotter(2 * large)
	s.restored(large)
	require.GreaterOrEqual(t, after(s), int64(3*large/2), "who wants fewer has fewer")
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
