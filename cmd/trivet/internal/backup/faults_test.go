package backup

import (
	"fmt"
	"io"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (w *work) corrupt(name string) {
	w.to.change(name, func(b []byte) []byte { b[len(b)-2] ^= 4; return b })
}

// twoSnapshots starts an archiver and leaves two snapshots with three segments after each.
func (w *work) twoSnapshots() {
	w.start()
	time.Sleep(1500 * time.Millisecond)
	w.write(25)
	time.Sleep(time.Hour - 25*time.Second)
	w.write(25)
	time.Sleep(time.Minute)
	require.Len(w.t, w.to.of("/full/"), 2)
	require.Len(w.t, w.to.of("/log/"), 6)
}

// After a loss, Covered falls back to what can be restored and stays there until a snapshot succeeds.
func TestTheReportedBackupTimeIsAlwaysRestorable(t *testing.T) {
	for name, lose := range map[string]func(*work){
		"missing segment":      func(w *work) { w.remove(w.to.of("/log/")[4]) },
		"missing last segment": func(w *work) { w.remove(w.to.of("/log/")[5]) },
		"missing snapshots":    func(w *work) { w.remove(w.to.of("/full/")...) },
		"corruption found by verify": func(w *work) {
			w.corrupt(w.to.of("/log/")[4])
			v := w.archive().Verifier()
			_, err := v.Latest(w.t.Context())
			require.ErrorIs(w.t, err, ErrCorrupt)
			require.NoError(w.t, v.Save(w.t.Context()))
			require.True(w.t, w.contents().EndsInGap())
		},
		"corruption found at startup": func(w *work) {
			require.NoError(w.t, w.stop())
			w.corrupt(w.to.of("/log/")[4])
			w.start()
		},
	} {
		scenario(t, name, func(t *testing.T, w *work) {
			w.twoSnapshots()
			w.c.failSnapshots(io.ErrClosedPipe)
			lose(w)
			time.Sleep(5 * time.Minute)
			require.Less(t, w.report().Covered, last(w.c.entries).At)
			require.EqualValues(t, 1, w.report().FailedChecks)
			w.c.failSnapshots(nil)
			time.Sleep(2 * time.Minute)
			require.WithinDuration(t, time.Now(), w.report().Covered, 20*time.Second)
			w.requireLast()
		})
	}
}

func TestLostLogSegmentsAreReportedOrCopiedAgain(t *testing.T) {
	scenario(t, "before the newest snapshot", func(t *testing.T, w *work) {
		w.twoSnapshots()
		w.remove(w.to.of("/log/")[1])
		_, err := w.archive().Verifier().Snapshot(t.Context(), w.contents().fulls[1])
		require.ErrorIs(t, err, errMissingEntry)
		time.Sleep(3 * time.Hour)
		require.EqualValues(t, 1, w.report().FailedChecks)
	})
	scenario(t, "refilled from the cluster", func(t *testing.T, w *work) {
		w.backUp(35)
		w.remove(w.to.of("/log/")[1])
		_, err := w.restore(Moment{})
		require.ErrorContains(t, err, "has a gap before the latest state")
		w.backUp(5)
		require.EqualValues(t, 40, w.requireLast().Entries)
	})
}

// With two archivers and two snapshots, no single corrupt object prevents a restore.
func TestRestoreFromARedundantArchiveSurvivesOneCorruptObject(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		scenario(t, fmt.Sprint("encrypted=", encrypted), func(t *testing.T, w *work) {
			if encrypted {
				w.cfg.Keys.Identities = w.encrypt()
			}
			w.start()
			time.Sleep(3500 * time.Millisecond)
			stop := start(t, w.cfg)
			w.write(15)
			w.once()
			w.write(25)
			require.NoError(t, stop())
			require.NoError(t, w.stop())
			for _, name := range w.to.names() {
				intact := w.to.objects[name]
				for offset := 8; offset < len(intact); offset += 53 {
					w.to.change(name, func(b []byte) []byte { b[offset] ^= 16; return b })
					for _, err := range w.requireLast().Skipped {
						require.ErrorIs(t, err, ErrCorrupt, "%s, byte %d", name, offset)
					}
					r, err := w.restore(Moment{Time: w.c.entries[17].At})
					require.NoError(t, err, name)
					require.EqualValues(t, 18, r.Index)
					w.to.objects[name] = intact
				}
			}
		})
	}
	scenario(t, "the log before the snapshot is not needed", func(t *testing.T, w *work) {
		w.twoSnapshots()
		w.corrupt(w.to.of("/log/")[2])
		r, err := w.restore(Moment{Time: w.c.entries[29].At})
		require.NoError(t, err)
		require.EqualValues(t, 30, r.Index)
	})
}

func TestCorruptionOfEncryptedBackupsIsDetectedWithoutTheSecretKey(t *testing.T) {
	for _, dir := range []string{"/full/", "/log/"} {
		scenario(t, dir, func(t *testing.T, w *work) {
			w.encrypt()
			w.twoSnapshots()
			w.corrupt(last(w.to.of(dir)))
			time.Sleep(time.Hour)
			require.EqualValues(t, 1, w.report().FailedChecks)
		})
	}
}

// redate moves the newest snapshot and its check in time.
func (w *work) redate(years int) {
	a, c := w.archive(), w.contents()
	f := last(c.fulls)
	content := w.to.objects[a.path(f.name())]
	w.remove(w.to.of(f.stem())...)
	f.At = f.At.AddDate(years, 0, 0)
	require.NoError(w.t, a.write(w.t.Context(), f.name(), content))
	require.NoError(w.t, a.record(w.t.Context(), f.check(), nil))
}

func TestMisdatedSnapshotsAffectNeitherScheduleNorExpiry(t *testing.T) {
	scenario(t, "future", func(t *testing.T, w *work) {
		w.once()
		w.redate(1)
		w.start()
		time.Sleep(90 * time.Minute)
		require.Len(t, w.to.of("/full/"), 3)
		require.Equal(t, 30*time.Minute, time.Since(w.report().Verified))
		require.Equal(t, 30*time.Minute, time.Since(w.contents().Spans[0].Until))
	})
	scenario(t, "past", func(t *testing.T, w *work) {
		w.backUp(5)
		w.once()
		w.redate(-1)
		e, err := w.archive().Expire(t.Context(), time.Now().Add(-minRetention))
		require.NoError(t, err)
		require.Zero(t, e.Removed)
	})
}

func TestExpireKeepsOlderBackupsIfTheNewerSnapshotIsCorrupt(t *testing.T) {
	scenario(t, "without the key", func(t *testing.T, w *work) {
		identities := w.encrypt()
		w.twoSnapshots()
		require.NoError(t, w.stop())
		w.corrupt(w.to.of("/full/")[1])
		e, err := w.archive().Expire(t.Context(), time.Now())
		require.NoError(t, err)
		require.Len(t, e.Corrupt, 1)
		w.cfg.Keys.Identities = identities
		w.requireLast()
	})
}

func TestArchiverFailsOnAReadOnlyTargetButSkipsUnreadableDirectories(t *testing.T) {
	scenario(t, "read-only", func(t *testing.T, w *work) {
		w.backUp(5)
		w.to.readOnly = true
		w.start()
		time.Sleep(time.Second)
		require.ErrorIs(t, w.stop(), fs.ErrPermission)
		_, err := w.archive().Verifier().Snapshot(t.Context(), w.contents().fulls[0])
		require.NoError(t, err)
	})
	for dir, series := range map[string]int{"lost+found": 1, "d-00000007": 2} {
		scenario(t, "unreadable "+dir, func(t *testing.T, w *work) {
			w.to.objects[dir+"/x"], w.to.denied = nil, dir
			if dir != "lost+found" {
				require.ErrorContains(t, New(w.cfg).Run(t.Context()), "cannot tell whether")
				w.encrypt()
			}
			w.backUp(5)
			require.Len(t, w.series(""), series)
		})
	}
}
