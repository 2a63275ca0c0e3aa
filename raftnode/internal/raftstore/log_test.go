package raftstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"trivet/raftnode/internal/logentry"
	"trivet/raftnode/internal/memdisk"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func guarded(d *memdisk.Disk) (*Log, *error) {
	var failed error
	return NewLog(d, "the log", time.Second, func(err error) { failed = err }, nil), &failed
}

func TestLogRefusesAnEntryOfATermItsProposerDidNotLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, failed := guarded(d)
		require.NoError(t, g.StoreLog(memdisk.Entry(1, 3, 3, "a")))
		require.ErrorIs(t, g.StoreLog(memdisk.Entry(2, 4, 3, "b")), ErrFenced)
		require.NoError(t, *failed, "a fenced entry is no fault of the disk")
		last, err := g.LastIndex()
		require.NoError(t, err)
		require.EqualValues(t, 1, last)
		require.NoError(t, g.StoreLog(memdisk.Entry(2, 4, 4, "b")))
	})
}

func TestLogAddsMetadataToEntriesThatRaftCreates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, _ := guarded(d)
		require.NoError(t, g.StoreLog(&raft.Log{Index: 1, Term: 2, Type: raft.LogNoop}))
		m, err := logentry.Decode(d.Entries[1])
		require.NoError(t, err)
		require.Equal(t, logentry.Meta{Term: 2}, m)
	})
}

func TestLogCorruptionErrorIncludesTheEntryIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, corrupt := range []func(*raft.Log){
			func(l *raft.Log) { l.Data[0] ^= 1 },
			func(l *raft.Log) { l.Data = l.Data[:1] },
			func(l *raft.Log) { l.Extensions = nil },
			func(l *raft.Log) { l.Extensions[20] ^= 1 },
			func(l *raft.Log) { l.Index = 9 },
		} {
			d := memdisk.New()
			g, failed := guarded(d)
			require.NoError(t, g.StoreLogs([]*raft.Log{memdisk.Entry(1, 1, 1, "first"), memdisk.Entry(2, 1, 1, "second")}))
			l := *d.Entries[2]
			l.Extensions = append([]byte(nil), l.Extensions...)
			corrupt(&l)
			d.Entries[2] = &l

			fresh, freshFailed := guarded(d)
			_, _, err := fresh.Verify()
			require.ErrorContains(t, err, "log entry 2 in the log")
			require.NoError(t, *freshFailed, "nothing runs yet")

			g.cache.clear()
			var out raft.Log
			require.NoError(t, g.GetLog(1, &out))
			require.ErrorContains(t, g.GetLog(2, &out), "log entry 2 in the log")
			require.Error(t, *failed)
			require.Error(t, g.GetLog(1, &out), "a poisoned store answers nothing")
		}
	})
}

func TestLogRefusesAnEntryCorruptedInTransit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, _ := guarded(d)
		l := memdisk.Entry(1, 1, 1, "data")
		l.Data[2] ^= 8
		require.ErrorIs(t, g.StoreLog(l), logentry.ErrChecksum)
		require.Zero(t, d.Last)
	})
}

func TestLogNeverRetriesAFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, failed := guarded(d)
		d.Failing = errors.New("input/output error")
		require.ErrorContains(t, g.StoreLog(memdisk.Entry(1, 1, 1, "a")), "the log: input/output error")
		require.ErrorContains(t, *failed, "input/output error")
		d.Failing = nil
		require.Error(t, g.StoreLog(memdisk.Entry(1, 1, 1, "a")))
		require.Equal(t, 1, d.Writes)
	})
}

func TestLogFailsIfTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, failed := guarded(d)
		d.Delay = func() time.Duration { return time.Hour }
		start := time.Now()
		done := make(chan error)
		go func() { done <- g.StoreLog(memdisk.Entry(1, 1, 1, "a")) }()
		synctest.Sleep(2 * time.Second) // virtual
		require.ErrorContains(t, *failed, "takes longer than 1s")
		require.Less(t, time.Since(start), 3*time.Second)
		require.Error(t, <-done, "what was written too late is not acknowledged")
	})
}

// The watchdog counts ticks, so a paused process or frozen machine is not mistaken for a slow disk.
func TestLogWatchdogCountsTicksNotElapsedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, failed := guarded(memdisk.New())
		stop := g.watch(1)
		synctest.Sleep(900 * time.Millisecond) // virtual
		stop()
		time.Sleep(time.Second) // virtual
		require.NoError(t, *failed)
		g.watch(1)
		synctest.Sleep(1100 * time.Millisecond) // virtual
		require.Error(t, *failed)
	})
}

func TestLogNeverTruncatesAppliedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, failed := guarded(memdisk.New())
		require.NoError(t, g.StoreLogs([]*raft.Log{memdisk.Entry(1, 1, 1, "a"), memdisk.Entry(2, 1, 1, "b"), memdisk.Entry(3, 1, 1, "c"), memdisk.Entry(4, 1, 1, "d")}))
		g.Applied = func() uint64 { return 2 }
		require.NoError(t, g.DeleteRange(3, 4), "behind what was applied")
		require.NoError(t, g.DeleteRange(1, 1), "compaction")
		require.NoError(t, g.StoreLog(memdisk.Entry(3, 2, 2, "e")))
		g.Applied = func() uint64 { return 3 }
		require.ErrorContains(t, g.DeleteRange(3, 3), "lost acknowledged writes")
		require.Error(t, *failed)
	})
}

// An entry of a later format stops the member, which would otherwise fall behind silently.
func TestEntryOfALaterFormatStopsTheMember(t *testing.T) {
	g, failed := guarded(memdisk.New())
	l := memdisk.Entry(1, 1, 1, "data")
	l.Extensions[0] = 2
	err := g.StoreLog(l)
	require.ErrorIs(t, err, logentry.ErrVersion)
	require.ErrorContains(t, err, "entry 1 of term 1, not stored: has an unsupported format, written by a newer version (format 2; this version supports 1)")
	require.ErrorIs(t, *failed, logentry.ErrVersion)
}

// A read from a poisoned store terminates raft's goroutine, because raft would panic on an error.
func TestGetLogOnAPoisonedLogExitsTheCallingGoroutine(t *testing.T) {
	g := NewLog(memdisk.New(), "the log", time.Second, func(error) {}, nil)
	require.NoError(t, g.StoreLogs([]*raft.Log{memdisk.Entry(1, 1, 1, "a"), memdisk.Entry(2, 1, 1, "b")}))
	g.Start()
	g.Forget()
	g.poison(errors.New("sync failed"))
	returned, done := false, make(chan struct{})
	go func() {
		defer close(done)
		g.GetLog(1, new(raft.Log))
		returned = true
	}()
	<-done
	require.False(t, returned)
}

// Readers other than raft get applied entries, and ErrGone for compacted ones.
func TestLogReadDistinguishesCompactedMissingAndCorruptEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		g, failed := guarded(d)
		require.NoError(t, g.StoreLogs([]*raft.Log{memdisk.Entry(1, 1, 1, "a"), memdisk.Entry(2, 1, 1, "b"), memdisk.Entry(3, 1, 1, "c")}))
		var l raft.Log
		for _, cached := range []bool{true, false} {
			if !cached {
				g.Forget()
			}
			require.NoError(t, g.Read(2, &l))
			require.Equal(t, "b", string(l.Data))
			require.ErrorIs(t, g.Read(4, &l), raft.ErrLogNotFound)
		}
		require.NoError(t, g.DeleteRange(1, 1))
		require.ErrorIs(t, g.Read(1, &l), ErrGone)
		require.NoError(t, g.DeleteRange(2, 3))
		g.Snapshot(5, 1)
		require.ErrorIs(t, g.Read(3, &l), ErrGone)
		require.ErrorIs(t, g.Read(5, &l), ErrGone, "GetLog makes one up for raft")
		require.ErrorIs(t, g.Read(6, &l), raft.ErrLogNotFound)
		require.NoError(t, *failed)

		require.NoError(t, g.StoreLog(memdisk.Entry(6, 1, 1, "d")))
		g.Forget()
		corrupted := *d.Entries[6]
		corrupted.Data = []byte("x")
		d.Entries[6] = &corrupted
		require.ErrorContains(t, g.Read(6, &l), "log entry 6 in the log")
		require.Error(t, *failed, "the disk returns other data than was written")
	})
}

// beforeDelete is a disk that calls a function before it deletes.
type beforeDelete struct {
	*memdisk.Disk
	call func()
}

func (d beforeDelete) DeleteRange(from, to uint64) error {
	d.call()
	return d.Disk.DeleteRange(from, to)
}

// Entries that the leader's snapshot is about to replace are no evidence against the leader.
func TestLogChecksOnlyAppliedEntriesForConflicts(t *testing.T) {
	d := memdisk.New()
	g, failed := guarded(d)
	g.Applied = func() uint64 { return 2 }
	for i := range uint64(6) {
		require.NoError(t, g.StoreLog(memdisk.Entry(i+1, 2, 2, "stale from the third on")))
	}
	var read uint64
	g.Inner = beforeDelete{d, func() {
		read, _ = g.TermOf(4)
		require.NoError(t, g.ConfirmApplied(4, 3))
	}}
	g.Forget()
	g.Snapshot(5, 3)
	require.EqualValues(t, 2, read, "the scenario")
	require.NoError(t, *failed)
}

// closedMeanwhile is a store that is closed while it is read.
type closedMeanwhile struct {
	raft.LogStore
	close func()
}

func (c closedMeanwhile) GetLog(uint64, *raft.Log) error {
	c.close()
	return errors.New("file already closed")
}

func TestLogReadDuringCloseIsNotCorruption(t *testing.T) {
	g, failed := guarded(memdisk.New())
	stopped := errors.New("stopped")
	g.Inner = closedMeanwhile{g.Inner, func() { g.Close(stopped) }}
	require.Equal(t, stopped, g.Read(1, new(raft.Log)))
	require.NoError(t, *failed)
}
