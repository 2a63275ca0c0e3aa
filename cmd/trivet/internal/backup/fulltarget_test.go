package backup

import (
	"io/fs"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

const day = 24 * time.Hour

// work writes an entry every six hours.
func (w *work) work(d time.Duration) {
	for range d / (6 * time.Hour) {
		w.write(1)
		time.Sleep(6*time.Hour - time.Second)
	}
}

// sevenSnapshots leaves an archiver running with the given retention, after 36 hours.
func (w *work) sevenSnapshots(keep time.Duration) {
	w.cfg.Keep, w.cfg.Every, w.cfg.FullEvery = keep, time.Minute, 6*time.Hour
	w.start()
	time.Sleep(10 * time.Minute)
	w.work(36 * time.Hour)
	require.Len(w.t, w.to.of("/full/"), 7)
}

func (w *work) requireCurrent() {
	w.t.Helper()
	w.write(1)
	time.Sleep(5 * time.Minute)
	w.requireLast()
	require.WithinDuration(w.t, time.Now(), w.report().Verified, 7*time.Hour)
	require.Zero(w.t, w.report().FailedChecks)
}

func TestBackupResumesAfterItsTargetWasFull(t *testing.T) {
	longtest.Skip(t)
	scenario(t, "when restarted with a shorter retention", func(t *testing.T, w *work) {
		w.sevenSnapshots(30 * day)
		require.NoError(t, w.stop())
		w.to.limit(0) // not even the write probe fits
		w.cfg.Keep = day
		w.start()
		w.work(6 * time.Hour)
		w.requireCurrent()
	})
	scenario(t, "when old backups expire, however long that takes", func(t *testing.T, w *work) {
		w.sevenSnapshots(2 * day)
		full, before := time.Now(), w.to.of("/full/")
		w.to.limit(10)
		time.Sleep(17 * time.Hour)
		require.Equal(t, before, w.to.of("/full/"), "the first snapshot covers the start of the retention period for another hour")
		time.Sleep(8 * time.Hour)
		require.Greater(t, w.report().Verified, full)
		w.requireLast()
		require.Zero(t, w.report().FailedChecks)
	})
	scenario(t, "when it shares its disk with the spool directory", func(t *testing.T, w *work) {
		w.sevenSnapshots(2 * day)
		failSnapshots := func(err error) {
			w.c.mu.Lock()
			defer w.c.mu.Unlock()
			w.c.snapshotErr = err
		}
		failSnapshots(&fs.PathError{Op: "write", Path: "spool", Err: syscall.ENOSPC}) // the log still fits
		w.work(day)
		require.Len(t, w.to.of("/full/"), 5)
		w.work(day + 6*time.Hour)
		require.Len(t, w.to.of("/full/"), 1)
		failSnapshots(nil)
		w.requireLast()
		w.requireCurrent()
	})
	scenario(t, "when removals are permitted again", func(t *testing.T, w *work) {
		w.sevenSnapshots(30 * day)
		require.NoError(t, w.stop())
		lock := func(locked bool) {
			w.to.mu.Lock()
			defer w.to.mu.Unlock()
			w.to.locked = locked
		}
		lock(true)
		w.to.limit(0)
		w.cfg.Keep = day
		before := w.to.opened("/full/")
		w.start()
		time.Sleep(2 * time.Hour)
		require.Less(t, w.to.opened("/full/")-before, 20, "a snapshot is reread at every retry")
		lock(false)
		time.Sleep(maxExpiryPause + maxBackoff)
		w.requireCurrent()
	})
	scenario(t, "when space is freed after the start", func(t *testing.T, w *work) {
		w.to.limit(0)
		w.start()
		time.Sleep(time.Hour)
		require.Contains(t, w.log.String(), "the target is full")
		w.to.limit(1 << 20)
		w.requireCurrent()
	})
}

func TestAShorterRetentionAppliesAtStartup(t *testing.T) {
	scenario(t, "before the next snapshot", func(t *testing.T, w *work) {
		w.sevenSnapshots(30 * day)
		require.NoError(t, w.stop())
		w.cfg.Keep = day
		w.start()
		time.Sleep(time.Minute)
		require.Len(t, w.to.of("/full/"), 5)
	})
}

// Removing backups frees nothing if another program takes the space, or the bucket keeps old versions.
func TestAFullTargetKeepsItsLastRestorableBackup(t *testing.T) {
	for name, corrupt := range map[string]int{"intact": 0, "the newest snapshots are corrupt": 2} {
		scenario(t, name, func(t *testing.T, w *work) {
			w.sevenSnapshots(2 * day)
			want := w.requireLast().Revision
			for _, name := range w.to.of("/full/")[7-corrupt:] {
				w.corrupt(name)
			}
			w.to.limit(-1 << 40)
			time.Sleep(55 * time.Hour)
			require.Len(t, w.to.of("/full/"), 1+corrupt)
			require.Equal(t, want, w.requireLast().Revision)
			require.Less(t, w.to.opened("/full/"), 100, "snapshots are reread at every retry")
		})
	}
}
