package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// work is an Archiver with a fake cluster and target, in virtual time.
type work struct {
	t       *testing.T
	c       *cluster
	to      *memory
	cfg     Config
	log     lockedBuffer
	stop    func() error // stops the archiver, and returns Run's result
	mu      sync.Mutex
	present Report
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func (w *work) report() Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.present
}

func newWork(t *testing.T) *work {
	w := &work{t: t, c: newCluster(t, 7), to: newMemory()}
	w.cfg = Config{Source: w.c, Target: w.to, Every: 10 * time.Second, FullEvery: 6 * time.Hour, Replay: true, Spool: t.TempDir(),
		Logger: slog.New(slog.NewTextHandler(&w.log, nil)),
		Report: func(r Report) { w.mu.Lock(); w.present = r; w.mu.Unlock() }}
	return w
}

func (w *work) start() { w.stop = start(w.t, w.cfg) }

func start(t *testing.T, cfg Config) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- New(cfg).Run(ctx) }()
	return sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
}

// run runs f concurrently with an Archiver.
func run(t *testing.T, f func(t *testing.T, w *work)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.start()
		f(t, w)
		require.NoError(t, w.stop())
		left, err := os.ReadDir(w.cfg.Spool)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// write writes n entries, one each second.
func (w *work) write(n int) {
	for i := range n {
		w.c.apply(w.t, put("k"+strconv.Itoa(i%9), strconv.Itoa(i)), put("n", strconv.Itoa(i)))
		time.Sleep(time.Second)
	}
}

// archive returns the newest archive that has a snapshot.
func (w *work) archive() *Archive {
	w.t.Helper()
	all, err := Archives(w.t.Context(), w.to, w.cfg.Keys)
	require.NoError(w.t, err)
	return last(slices.DeleteFunc(all, func(a *Archive) bool { return len(w.to.of(a.path(fullDir))) == 0 }))
}

// requireLast checks that the latest state can be restored.
func (w *work) requireLast() Restored {
	w.t.Helper()
	var b bytes.Buffer
	r, err := w.archive().Restore(w.t.Context(), Moment{}, &b, nil)
	require.NoError(w.t, err)
	require.True(w.t, bytes.Equal(w.c.snapshot(w.t), b.Bytes()), "entry %d, revision %d", r.Index, r.Revision)
	return r
}

func TestArchiverTakesVerifiedBackupsAndResumesAfterARestart(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		began := time.Now()
		w.write(60)
		time.Sleep(10 * time.Second)
		require.Len(t, w.to.of("/full/"), 1)
		require.InDelta(t, 6, len(w.to.of("/log/")), 1)
		require.LessOrEqual(t, w.requireLast().Base.Index, uint64(2))
		logs := len(w.to.of("/log/"))
		time.Sleep(6 * time.Hour)
		require.Len(t, w.to.of("/log/"), logs, "nothing was written")
		require.Len(t, w.to.of("/full/"), 2)
		require.Len(t, w.to.of(".verified"), 2)
		w.write(5)
		require.NoError(t, w.stop()) // flushes the last entries
		require.EqualValues(t, 66, w.requireLast().Index)

		// A new process resumes where that one stopped.
		w.write(20)
		w.start()
		time.Sleep(6 * time.Hour)
		w.write(10)
		time.Sleep(10 * time.Second)
		require.Len(t, w.to.of("/full/"), 3)
		require.Len(t, w.to.of(".verified"), 3)
		w.requireLast()
		fulls, err := w.archive().Fulls(t.Context())
		require.NoError(t, err)
		spans := w.contents().Spans
		require.Len(t, spans, 1)
		require.EqualValues(t, 96, spans[0].Through)
		checks, err := w.archive().Checks(t.Context())
		require.NoError(t, err)
		for i := 1; i < 3; i++ {
			require.Equal(t, fulls[i-1].Index, checks[i].Base, "replayed from the one before")
		}
		r := w.report()
		require.Zero(t, r.Failures+r.Gaps+r.FailedChecks)
		require.Equal(t, fulls[2].At, r.Full)
		require.Equal(t, fulls[2].At, r.Verified)
		require.WithinDuration(t, time.Now(), r.Covered, 20*time.Second)
		require.Greater(t, time.Since(began), 12*time.Hour)
	})
}

// Outages lose nothing that is still in the cluster's log.
func TestArchiverSurvivesOutages(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.c.fail(&client.Error{Code: "unavailable", Detail: "no node answers", Retryable: true})
		w.write(30)
		w.c.fail(nil)
		w.write(30)
		w.to.fail(errors.New("503 SlowDown"))
		w.write(300)
		w.to.fail(nil)
		time.Sleep(2 * time.Minute)
		w.requireLast()
		require.Len(t, w.to.of("/full/"), 1)
		require.Zero(t, w.report().Gaps)
		require.Positive(t, w.report().Failures)
		require.Contains(t, w.log.String(), "503 SlowDown")
	})
}

// A snapshot that fails to download, spool or upload is retried, and the log is copied meanwhile.
func TestFailedSnapshotsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.c.failSnapshots(&client.Error{Code: "overloaded", Retryable: true})
		spool := w.cfg.Spool
		w.cfg.Spool = filepath.Join(spool, "missing")
		w.start()
		w.write(20)
		require.Empty(t, w.to.of("/full/"))
		require.Contains(t, w.log.String(), "--spool")
		require.NoError(t, os.Mkdir(w.cfg.Spool, 0o700))
		w.write(60)
		require.Contains(t, w.log.String(), "overloaded")
		w.to.fail(errors.New("no space"))
		w.c.failSnapshots(nil)
		w.write(120)
		w.to.fail(nil)
		w.write(120)
		require.NoError(t, w.stop())
		require.Len(t, w.to.of("/full/"), 1)
		w.requireLast()
		require.Zero(t, w.report().Gaps)
		left, err := os.ReadDir(w.cfg.Spool)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// An emptied target is detected and refilled.
func TestArchiverTakesANewSnapshotAfterItsTargetIsEmptied(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.to.mu.Lock()
		clear(w.to.objects)
		w.to.mu.Unlock()
		time.Sleep(2 * time.Minute)
		require.Contains(t, w.log.String(), "the newest snapshot is lost")
		w.write(10)
		time.Sleep(10 * time.Second)
		require.Len(t, w.to.of("/full/"), 1)
		w.requireLast()
	})
}

// The next verification reports a corrupt object in the log, the metrics and the archive.
func TestArchiverReportsCorruptSnapshotsAndLogSegments(t *testing.T) {
	for what, corruption := range map[string]func(w *work, name string){
		"a changed byte": func(w *work, name string) {
			w.to.change(name, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		},
		"a part": func(w *work, name string) {
			w.to.change(name, func(b []byte) []byte { return b[:len(b)/2] })
		},
	} {
		for _, dir := range []string{"/log/", "/full/"} {
			run(t, func(t *testing.T, w *work) {
				w.write(20)
				time.Sleep(time.Minute)
				corrupted := w.to.of(dir)[0]
				corruption(w, corrupted)
				time.Sleep(6 * time.Hour)
				require.EqualValues(t, 1, w.report().FailedChecks, "%s: %s", what, w.log.String())
				require.Contains(t, w.log.String(), "THE BACKUP IS NOT GOOD")
				require.Contains(t, w.log.String(), corrupted)
				require.Len(t, w.to.of(".failed"), 1)
				require.Contains(t, string(w.to.objects[w.to.of(".failed")[0]]), "corrupt")
				w.requireLast() // from the new snapshot
			})
		}
	}
}

// The log after the newest snapshot cannot be compared with a later snapshot, so it is verified by a restore.
func TestVerifierChecksLogSegmentsAfterTheNewestSnapshot(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(40)
		time.Sleep(time.Minute)
		a := w.archive()
		r, err := a.Verifier().Latest(t.Context())
		require.NoError(t, err)
		require.Equal(t, w.requireLast().Revision, r.Revision)
		contents, err := a.Contents(t.Context())
		require.NoError(t, err)
		require.False(t, contents.EndsInGap())

		middle := w.to.of("/log/")[1]
		w.to.change(middle, func(b []byte) []byte { return b[:len(b)/2] })
		_, err = a.Verifier().Latest(t.Context())
		require.ErrorIs(t, err, ErrCorrupt)

		require.NoError(t, w.to.Remove(t.Context(), middle))
		_, err = a.Verifier().Latest(t.Context())
		require.ErrorContains(t, err, "missing log entry")
		contents, err = a.Contents(t.Context())
		require.NoError(t, err)
		require.True(t, contents.EndsInGap())
	})
}

// A snapshot that reads back differently is replaced.
func TestASnapshotCorruptedInTransitIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.to.garbles = 2
		w.start()
		w.write(20)
		require.NoError(t, w.stop())
		require.Len(t, w.to.of("/full/"), 3)
		require.Len(t, w.to.of(".failed"), 2)
		require.EqualValues(t, 2, w.report().FailedChecks)
		require.Contains(t, w.log.String(), "not stored intact")
		require.Empty(t, w.requireLast().Skipped)
	})
}

// A log that does not reproduce the next snapshot is detected, although every object is intact.
func TestArchiverDetectsALogThatDoesNotReproduceTheNextSnapshot(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		time.Sleep(time.Minute)
		// The state diverges from the log.
		w.c.mu.Lock()
		other := newCluster(t, 7)
		w.c.mu.Unlock()
		for i := range 19 {
			other.apply(t, put("k"+strconv.Itoa(i%9), strconv.Itoa(i)), put("n", strconv.Itoa(i)))
		}
		other.apply(t, put("n", "another"), put("k", "value"))
		w.c.mu.Lock()
		w.c.state = other.state
		w.c.mu.Unlock()
		time.Sleep(6 * time.Hour)
		require.Contains(t, w.log.String(), "the archive is inconsistent")
		require.EqualValues(t, 1, w.report().FailedChecks)
	})
}

// Two archivers can share a target.
func TestTwoArchiversCanShareATarget(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		time.Sleep(5 * time.Second)
		cfg := w.cfg
		cfg.Report = nil
		stop := start(t, cfg)
		w.write(100)
		time.Sleep(13 * time.Hour)
		w.write(10)
		require.NoError(t, stop())
		w.write(10)
		time.Sleep(10 * time.Second)
		w.requireLast()
		require.Zero(t, w.report().FailedChecks+w.report().Failures)
		require.LessOrEqual(t, len(w.to.of("/full/")), 4)
	})
}

// Old objects expire once a verified snapshot supersedes them.
func TestOldBackupsExpire(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.cfg.Keep, w.cfg.Every = 3*24*time.Hour, time.Minute
		w.start()
		for range 10 {
			w.write(30)
			time.Sleep(24 * time.Hour)
		}
		require.NoError(t, w.stop())
		fulls, err := w.archive().Fulls(t.Context())
		require.NoError(t, err)
		require.Greater(t, time.Since(fulls[0].At), w.cfg.Keep, "the moment that is as old can be restored")
		require.Less(t, time.Since(fulls[0].At), w.cfg.Keep+13*time.Hour)
		for _, moment := range []time.Duration{3 * 24 * time.Hour, 40 * time.Hour, time.Minute} {
			r, err := w.archive().Restore(t.Context(), Moment{Time: time.Now().Add(-moment)}, &bytes.Buffer{}, nil)
			require.NoError(t, err)
			require.Less(t, r.At, time.Now().Add(-moment))
		}
		_, err = w.archive().Restore(t.Context(), Moment{Time: time.Now().Add(-9 * 24 * time.Hour)}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "does not go back to")

		// Nothing expires without a newer verified snapshot.
		for _, name := range w.to.of(".verified") {
			require.NoError(t, w.to.Remove(t.Context(), name))
		}
		expiry, err := w.archive().Expire(t.Context(), time.Now())
		require.NoError(t, err)
		require.Zero(t, expiry.Removed)
	})
}

// Restore times follow the leader's clock, even if it is ahead of the archiver's.
func TestRestoreToATimeUsesTheLeadersClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.c.ahead = 5 * time.Minute
		w.cfg.FullEvery = 2 * time.Minute
		w.start()
		w.write(600)
		require.NoError(t, w.stop())
		require.Greater(t, len(w.to.of("/full/")), 3)
		for i := 60; i < 600; i += 37 {
			at := w.c.entries[i].At
			r, err := w.archive().Restore(t.Context(), Moment{Time: at}, &bytes.Buffer{}, nil)
			require.NoError(t, err)
			require.Equal(t, w.c.entries[i].Index, r.Index)
		}
	})
}

// Objects written by a newer version are not reported as corrupt.
func TestNewerFormatsAreNotReportedAsCorrupt(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.remove(w.to.of(".verified")...) // its checksum would reveal the edit
		w.to.change(w.to.of("/full/")[0], func(b []byte) []byte { b[len("TRIVETSN")] = 99; return b })
		_, err := w.archive().Restore(t.Context(), Moment{}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "use the same version of trivet as the cluster")
		require.NotErrorIs(t, err, ErrCorrupt)
	})
}

func TestArchiverRefusesToAddUnencryptedBackupsToAnEncryptedArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newAgeKey(t)
		w := newWork(t)
		for _, recipients := range [][]age.Recipient{nil, {key.Recipient()}} {
			w.cfg.Keys.Recipients = recipients
			w.start()
			w.write(20)
			require.NoError(t, w.stop())
		}
		w.cfg.Keys.Recipients = nil
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorContains(t, New(w.cfg).Run(ctx), "--age-recipient is missing")
	})
}

// With a public key alone an archiver writes backups that only the secret key can read.
func TestEncryptedBackupsAreReadableOnlyWithTheSecretKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newAgeKey(t)
		file := filepath.Join(t.TempDir(), "key.txt")
		require.NoError(t, os.WriteFile(file, []byte(key.String()+"\n"), 0o600))
		w := newWork(t)
		var err error
		w.cfg.Keys.Recipients, err = ParseRecipients([]string{key.Recipient().String()})
		require.NoError(t, err)
		w.c.apply(t, put("secret", "plain text"))
		w.start()
		w.write(20)
		time.Sleep(6 * time.Hour)
		w.write(20)
		require.NoError(t, w.stop())
		for name, b := range w.to.objects {
			require.True(t, strings.HasSuffix(name, ".age") || strings.Contains(name, "/checks/") || len(b) == 0, name)
			require.NotContains(t, string(b), "plain text")
		}
		require.Len(t, w.to.of(".verified"), 2, "read back")
		_, err = w.archive().Restore(t.Context(), Moment{}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "--age-identity")
		w.cfg.Keys.Identities, err = ReadIdentities(file)
		require.NoError(t, err)
		w.requireLast()
		fulls, err := w.archive().Fulls(t.Context())
		require.NoError(t, err)
		check, err := w.archive().Verifier().Snapshot(t.Context(), fulls[1])
		require.NoError(t, err)
		require.Equal(t, fulls[0].Index, check.Base)

		other := newAgeKey(t)
		w.cfg.Keys.Identities = []age.Identity{other}
		_, err = w.archive().Restore(t.Context(), Moment{}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "not in --age-identity")
		_, err = ParseRecipients([]string{key.String()})
		require.ErrorContains(t, err, "secret key")
	})
}

func TestMetricsFileHasTheReportInPrometheusFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "trivet.prom")
	for i := range 2 {
		require.NoError(t, WriteMetrics(path, Report{Archive: "a", Covered: time.UnixMilli(1_700_000_000_500), Failures: uint64(i)}))
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(b), "\ntrivet_backup_covered_timestamp_seconds{archive=\"a\"} 1700000000.500\n")
	require.Contains(t, string(b), "\ntrivet_backup_failures_total{archive=\"a\"} 1\n")
	require.Contains(t, string(b), "\ntrivet_backup_last_full_timestamp_seconds{archive=\"a\"} 0\n")
	labeled := Report{Archive: "a", Target: "/é\t\"\\\n\xff"}
	require.Contains(t, string(labeled.Metrics()), `_total{archive="a",target="/é`+"\t"+`\"\\\n`+"\uFFFD\"} 0\n")
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "reference", "backup-targets.md"))
	require.NoError(t, err)
	for _, m := range metrics {
		require.Contains(t, string(page), fmt.Sprintf("`%s`", m.name))
	}
}
