package backup

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"trivet/client"
)

const firstArchive = "c-00000007"

// scenario runs f as a subtest in virtual time. f starts the archiver itself.
func scenario(t *testing.T, name string, f func(t *testing.T, w *work)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := newWork(t)
			w.cfg.FullEvery = time.Hour
			w.stop = func() error { return nil }
			defer func() { _ = w.stop() }()
			f(t, w)
		})
	})
}

// backUp runs an archiver while n entries are written.
func (w *work) backUp(n int) {
	w.start()
	time.Sleep(time.Second)
	w.write(n)
	require.NoError(w.t, w.stop())
}

func (w *work) once() {
	_, _, err := New(w.cfg).Once(w.t.Context(), w.c.id, nil)
	require.NoError(w.t, err)
	time.Sleep(time.Second)
}

// encrypt gives the archiver only a public key, and returns the matching identities.
func (w *work) encrypt() []age.Identity {
	key := newAgeKey(w.t)
	w.cfg.Keys.Recipients = []age.Recipient{key.Recipient()}
	return []age.Identity{key}
}

func (w *work) remove(names ...string) {
	for _, name := range names {
		require.NoError(w.t, w.to.Remove(w.t.Context(), name))
	}
}

func (w *work) contents() Contents {
	c, err := w.archive().Contents(w.t.Context())
	require.NoError(w.t, err)
	return c
}

func (w *work) requireArchives(want ...string) {
	w.t.Helper()
	got, err := w.to.Dirs(w.t.Context())
	require.NoError(w.t, err)
	require.ElementsMatch(w.t, want, got, w.log.String())
}

func (w *work) series(name string) []Series {
	all, err := Archives(w.t.Context(), w.to, w.cfg.Keys)
	require.NoError(w.t, err)
	found, err := Select(w.t.Context(), all, name)
	require.NoError(w.t, err)
	return found
}

// restore selects the archive as the CLI does.
func (w *work) restore(m Moment) (Restored, error) {
	found := w.series("")
	require.Len(w.t, found, 1)
	a, err := found[0].For(w.t.Context(), m)
	require.NoError(w.t, err)
	return a.Restore(w.t.Context(), m, io.Discard, nil)
}

// requireFirstArchive checks the latest state of the first archive.
func (w *work) requireFirstArchive(want []byte) {
	w.t.Helper()
	var got bytes.Buffer
	_, err := w.series(firstArchive)[0][0].Restore(w.t.Context(), Moment{}, &got, nil)
	require.NoError(w.t, err)
	require.True(w.t, bytes.Equal(want, got.Bytes()))
}

// Every kind of writer extends an archive only if the cluster provably continues it.
func TestAnArchiveIsExtendedOnlyByTheSameClusterHistory(t *testing.T) {
	writers := map[string]func(*work){
		"run":  func(w *work) { w.backUp(20) },
		"once": func(w *work) { w.write(20); w.once() },
	}
	for name, event := range map[string]struct {
		do   func(*work)
		next string
	}{
		"nothing":            {func(*work) {}, ""},
		"writes":             {func(w *work) { w.write(5) }, ""},
		"rollback":           {func(w *work) { w.c.rollBack(w.t, 5, 0) }, firstArchive + ".2-rollback"},
		"same-size rollback": {func(w *work) { w.c.rollBack(w.t, 5, 15) }, firstArchive + ".2-rollback"},
		"overtaken rollback": {func(w *work) { w.c.rollBack(w.t, 5, 40) }, firstArchive + ".2-rollback"},
		"compacted rollback": {func(w *work) { w.c.rollBack(w.t, 5, 40); w.c.forget(21) }, firstArchive + ".2-gap"},
		"emptied log":        {func(w *work) { w.c.forget(21) }, firstArchive + ".2-gap"},
		"recovery":           {func(w *work) { w.c.id = "d" }, "d-00000007"},
		"replacement":        {func(w *work) { w.c = newCluster(w.t, 8); w.cfg.Source = w.c }, "c-00000008"},
	} {
		for before := range writers {
			for after := range writers {
				for _, encrypted := range []bool{false, true} {
					scenario(t, fmt.Sprintf("%s,%s,%s,encrypted=%t", before, name, after, encrypted), func(t *testing.T, w *work) {
						var identities []age.Identity
						if encrypted {
							identities = w.encrypt()
						}
						writers[before](w)
						old := w.c.snapshot(t)
						event.do(w)
						writers[after](w)
						w.cfg.Keys.Identities = identities
						w.requireLast()
						require.Zero(t, w.report().FailedChecks)
						if event.next == "" {
							w.requireArchives(firstArchive)
							return
						}
						w.requireArchives(firstArchive, event.next)
						w.requireFirstArchive(old)
					})
				}
			}
		}
	}
}

func TestARunningArchiverDetectsARollbackOrANewCluster(t *testing.T) {
	// With the second delay, a snapshot is due before the next log request.
	for _, delay := range []time.Duration{0, 63 * time.Second} {
		for next, id := range map[string]string{firstArchive + ".2-rollback": "c", "d-00000007": "d"} {
			scenario(t, fmt.Sprint(next, ",", delay), func(t *testing.T, w *work) {
				w.cfg.FullEvery = 85 * time.Second
				w.start()
				time.Sleep(time.Second)
				w.write(20)
				time.Sleep(delay)
				old := w.c.snapshot(t)
				w.c.rollBack(t, 5, 40)
				w.c.mu.Lock()
				w.c.id = id
				w.c.mu.Unlock()
				time.Sleep(time.Minute)
				w.requireArchives(firstArchive, next)
				w.requireFirstArchive(old)
				w.requireLast()
				require.Len(t, w.series(""), 2, "the user must choose")
			})
		}
	}
	scenario(t, "rollback that only another writer's snapshot reveals", func(t *testing.T, w *work) {
		w.start()
		time.Sleep(time.Second)
		w.c.fail(&client.Error{Code: "unavailable", Retryable: true})
		w.write(20)
		w.c.fail(nil) // the archiver is still backing off
		w.once()
		old := w.c.snapshot(t)
		w.c.rollBack(t, 10, 40)
		time.Sleep(time.Minute)
		w.requireArchives(firstArchive, firstArchive+".2-rollback")
		w.requireFirstArchive(old)
	})
	scenario(t, "unrelated cluster", func(t *testing.T, w *work) {
		w.start()
		w.write(5)
		w.c.fail(&client.Error{Code: "wrong_cluster", Retryable: true})
		time.Sleep(time.Minute)
		require.ErrorContains(t, w.stop(), "now serve a different cluster")
	})
}

// Earlier releases wrote no anchors.
func TestArchiveOfAnEarlierReleaseIsExtendedUnlessTheClusterRolledBack(t *testing.T) {
	for _, rollback := range []bool{false, true} {
		scenario(t, fmt.Sprint("rollback=", rollback), func(t *testing.T, w *work) {
			w.write(20)
			w.once()
			w.remove(w.to.of(anchorDir)...)
			want := []string{firstArchive}
			if rollback {
				w.c.rollBack(t, 5, 40)
				want = append(want, firstArchive+".2-gap")
			}
			w.backUp(5)
			w.requireArchives(want...)
			w.requireLast()
		})
	}
}

func TestCompactionDuringABackupLeavesAReportedGap(t *testing.T) {
	gap := func(w *work) {
		w.backUp(20)
		w.write(30)
		w.c.forget(40)
	}
	scenario(t, "the restore point selects the archive", func(t *testing.T, w *work) {
		gap(w)
		inGap := time.Now().Add(-10 * time.Second)
		w.backUp(20)
		require.EqualValues(t, 1, w.report().Gaps)
		for m, index := range map[Moment]uint64{{}: 71, {Index: 21}: 21, {Revision: 11}: 6, {Index: 60}: 60, {Time: inGap.Add(-30 * time.Second)}: 12} {
			r, err := w.restore(m)
			require.NoError(t, err, m)
			require.Equal(t, index, r.Index, m)
		}
		for _, m := range []Moment{{Index: 30}, {Revision: 60}, {Time: inGap}} {
			_, err := w.restore(m)
			require.ErrorContains(t, err, "has a gap before "+m.String())
		}
		require.Len(t, w.series(firstArchive)[0], 2, "the original name includes the continuation")
	})
	scenario(t, "no snapshot after the gap", func(t *testing.T, w *work) {
		gap(w)
		w.c.failSnapshots(io.ErrClosedPipe)
		w.backUp(60)
		require.Zero(t, w.report().Covered)
		_, err := w.restore(Moment{})
		require.ErrorContains(t, err, "--archive "+firstArchive+" --index 21")
	})
	scenario(t, "a prefix selects the later archives too", func(t *testing.T, w *work) {
		gap(w)
		w.once()
		w.write(5)
		w.c.forget(53)
		w.once()
		require.Len(t, w.series("c")[0], 3)
		require.Len(t, w.series(firstArchive + ".2")[0], 2)
	})
	scenario(t, "a lower revision after the gap reveals a rollback", func(t *testing.T, w *work) {
		w.write(20)
		w.once()
		w.c.rollBack(t, 5, 0)
		for range 20 {
			w.c.apply(t, put("k", "v"))
		}
		w.c.forget(22)
		w.once()
		require.Len(t, w.series(""), 2)
	})
	scenario(t, "a running archiver moves to the archive that a one-off backup started", func(t *testing.T, w *work) {
		w.start()
		time.Sleep(time.Second)
		w.write(5)
		w.c.forget(3) // the archiver has received these entries, but not stored them yet
		w.once()
		w.write(120)
		require.NoError(t, w.stop())
		w.requireArchives(firstArchive, firstArchive+".2-gap")
		w.requireLast()
	})
	scenario(t, "encryption stays on", func(t *testing.T, w *work) {
		w.encrypt()
		gap(w)
		w.cfg.Keys = Keys{}
		_, _, err := New(w.cfg).Once(t.Context(), "c", nil)
		require.ErrorIs(t, err, errNoRecipient)
	})
	scenario(t, "earlier archives expire", func(t *testing.T, w *work) {
		gap(w)
		w.cfg.Keep, w.cfg.Every, w.cfg.FullEvery = 24*time.Hour, time.Minute, 5*time.Hour
		w.start()
		time.Sleep(23 * time.Hour)
		w.requireArchives(firstArchive, firstArchive+".2-gap")
		time.Sleep(3 * time.Hour)
		w.requireArchives(firstArchive + ".2-gap")
		require.Len(t, w.series(firstArchive), 1)
	})
	for compacted, gaps := range map[uint64]int{10: 0, 30: 1} {
		scenario(t, fmt.Sprint("one-off snapshot, compacted to ", compacted), func(t *testing.T, w *work) {
			w.backUp(20)
			w.write(20)
			w.once()
			w.c.forget(compacted)
			w.backUp(20)
			w.requireArchives(firstArchive)
			require.Len(t, w.contents().Spans, 1+gaps)
			require.EqualValues(t, gaps, w.report().Gaps)
			require.Zero(t, w.report().FailedChecks)
		})
	}
	scenario(t, "an entry that fills a response is not a gap", func(t *testing.T, w *work) {
		w.start()
		time.Sleep(time.Second)
		w.c.apply(t, put("large", strings.Repeat("x", segmentBytes)))
		w.write(3)
		require.NoError(t, w.stop())
		require.EqualValues(t, 5, w.contents().Spans[0].Through)
	})
}

// With two archivers, an upload that is delayed across a rollback leaves segments of both histories in one archive.
func TestRestoreRejectsLogSegmentsFromDivergentHistories(t *testing.T) {
	for name, boundary := range map[string]int{"overlapping": 18, "adjacent": 21} {
		scenario(t, name, func(t *testing.T, w *work) {
			w.backUp(9)
			w.write(11)
			delayed := w.c.entries[10:21]
			w.c.rollBack(t, 12, 20)
			c := copier{session: &session{Archiver: New(w.cfg), archive: w.archive()}}
			require.NoError(t, c.store(t.Context(), w.c.entries[10:boundary]))
			require.NoError(t, c.store(t.Context(), w.c.entries[boundary:]))
			require.NoError(t, c.store(t.Context(), delayed))
			_, err := w.restore(Moment{})
			require.ErrorIs(t, err, ErrDiffers)
		})
	}
}
