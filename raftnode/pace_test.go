package raftnode

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/diskguard"
	"trivet/store"
)

// A snapshot takes four times as long on a busy member. It is not throttled on an idle or stopping one, or when
// it is late.
func TestPacerThrottlesSnapshotWritesOnlyWhileTheMemberIsBusy(t *testing.T) {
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
				}), func() uint64 { return served }, done)
				p.hurry = c.hurry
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

// A snapshot completes however long the member is busy, and however slow the writer is.
func TestPacerSleepsForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var served uint64
		p := newPacer(writerFunc(func(b []byte) (int, error) { return len(b), nil }),
			func() uint64 { served++; return served }, nil)
		start := time.Now()
		const pieces, each = 100_000, 10 * time.Millisecond
		for range pieces {
			time.Sleep(each)
			_, err := p.Write(nil)
			require.NoError(t, err)
		}
		rests := time.Since(start) - pieces*each
		require.GreaterOrEqual(t, rests, maxPaceSleep)
		require.Less(t, rests, maxPaceSleep+paceRest*maxPaceWork)
	})
}

func TestLargeLogLiftsThrottlingOfSnapshotsButNotOfBackups(t *testing.T) {
	const limit = 1 << 20
	for name, c := range map[string]struct {
		pace func(*Node, io.Writer) io.Writer
		log  int // bytes since the last snapshot
		rest time.Duration
	}{
		"a backup":        {(*Node).Pace, 9 * limit, 3},
		"the log":         {(*Node).PaceLog, 9 * limit, 3},
		"a snapshot":      {(*Node).paceOwn, 2*limit - 1, 3},
		"a late snapshot": {(*Node).paceOwn, 2 * limit, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &Node{ctx: t.Context(), store: store.New(), counters: new(counters)}
				n.disk = diskguard.New(n.ctx, diskguard.Config{LogBytes: limit, Store: n.store}, member{n})
				n.disk.Applied(uint64(c.log))
				w := c.pace(n, io.Discard)
				n.counters.reads[0].Add(1)
				time.Sleep(time.Millisecond) // the work
				began := time.Now()
				_, err := w.Write(nil)
				require.NoError(t, err)
				require.Equal(t, c.rest*time.Millisecond, time.Since(began))
			})
		})
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// A read waits for every member that confirms it, so their snapshots must be paced too.
func TestSimConfirmingAReadCountsAsBusyForSnapshotPacing(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, followers := s.leader(), s.followers()
		s.awaitLevel(leader, store.Level)
		time.Sleep(time.Minute) // virtual; the cluster settles
		ofFollowers := func() uint64 { return followers[0].served() + followers[1].served() }
		before := ofFollowers() + leader.served()
		time.Sleep(5 * time.Second)
		require.Equal(t, before, ofFollowers()+leader.served(), "an idle cluster serves nothing")

		before = ofFollowers()
		s.read(leader)
		require.Greater(t, ofFollowers(), before)
		before = leader.served()
		s.read(followers[0])
		require.Greater(t, leader.served(), before)
	})
}
