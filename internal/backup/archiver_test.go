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
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// work is an Archiver at work, in virtual time.
type work struct {
	t       *testing.T
	c       *cluster
	to      *memory
	cfg     Config
	log     lockedBuffer
	stop    func() error // stops the archiver, and returns what Run did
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

// run runs f beside an Archiver.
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

func (w *work) archive() *Archive {
	w.t.Helper()
	all, err := Archives(w.t.Context(), w.to, w.cfg.Keys)
	require.NoError(w.t, err)
	return all[len(all)-1]
}

// requireLast checks that the last state comes back.
func (w *work) requireLast() Restored {
	w.t.Helper()
	var b bytes.Buffer
	r, err := w.archive().Restore(w.t.Context(), Moment{}, &b, nil)
	require.NoError(w.t, err)
	require.True(w.t, bytes.Equal(w.c.snapshot(w.t), b.Bytes()), "entry %d, revision %d", r.Index, r.Revision)
	return r
}

func TestAnArchiverAtWork(t *testing.T) {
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
		require.NoError(t, w.stop()) // takes along what there is
		require.EqualValues(t, 66, w.requireLast().Index)

		// Another process goes on where that one ended.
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
		logged, err := w.archive().Logs(t.Context(), 0)
		require.NoError(t, err)
		spans := Spans(fulls, logged)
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

// Whatever the cluster and the target do, nothing is lost that the cluster still has.
func TestAnArchiverGoesOn(t *testing.T) {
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

// A snapshot that cannot be had, kept on its way or written is taken later, and what was written in between is there.
func TestSnapshotsThatFail(t *testing.T) {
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

// If the log is gone, the backup says from when to when, and goes on with a new snapshot.
func TestAGap(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.c.fail(&client.Error{Code: "unavailable", Retryable: true})
		time.Sleep(time.Minute)
		w.write(30)
		w.c.forget(40)
		w.c.fail(nil)
		time.Sleep(2 * time.Minute)
		w.write(20)
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, w.report().Gaps)
		require.Contains(t, w.log.String(), "missing_from=22 missing_to=51")
		w.requireLast()
		a := w.archive()
		fulls, err := a.Fulls(t.Context())
		require.NoError(t, err)
		logs, err := a.Logs(t.Context(), 0)
		require.NoError(t, err)
		spans := Spans(fulls, logs)
		require.Len(t, spans, 2)
		require.EqualValues(t, 21, spans[0].Through)
		require.EqualValues(t, 51, spans[1].First.Index)

		// A moment in the gap cannot be restored. The last one before it can, by its number.
		_, err = a.Restore(t.Context(), Moment{Time: spans[0].Until.Add(30 * time.Second)}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "has a gap before")
		_, err = a.Restore(t.Context(), Moment{Index: 30}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "has a gap before log entry 30")
		r, err := a.Restore(t.Context(), Moment{Index: 21}, &bytes.Buffer{}, nil)
		require.NoError(t, err)
		require.True(t, r.Reached)
	})
}

// A bucket that somebody has emptied is noticed, and filled again.
func TestAnEmptiedTarget(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.to.mu.Lock()
		clear(w.to.objects)
		w.to.mu.Unlock()
		time.Sleep(2 * time.Minute)
		require.Contains(t, w.log.String(), "somebody has removed it")
		w.write(10)
		time.Sleep(10 * time.Second)
		require.Len(t, w.to.of("/full/"), 1)
		w.requireLast()
	})
}

// A damaged object is found by the next verification, which says so in the log, in the figures and in the archive.
func TestDamageIsNoticed(t *testing.T) {
	for what, damage := range map[string]func(w *work, name string){
		"a changed byte": func(w *work, name string) {
			w.to.change(name, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		},
		"a part": func(w *work, name string) {
			w.to.change(name, func(b []byte) []byte { return b[:len(b)/2] })
		},
	} {
		for _, folder := range []string{"/log/", "/full/"} {
			run(t, func(t *testing.T, w *work) {
				w.write(20)
				time.Sleep(time.Minute)
				damaged := w.to.of(folder)[0]
				damage(w, damaged)
				time.Sleep(6 * time.Hour)
				require.EqualValues(t, 1, w.report().FailedChecks, what)
				require.Contains(t, w.log.String(), "THE BACKUP IS NOT GOOD")
				require.Contains(t, w.log.String(), damaged)
				require.Len(t, w.to.of(".failed"), 1)
				require.Contains(t, string(w.to.objects[w.to.of(".failed")[0]]), "damaged")
				w.requireLast() // from the new snapshot
			})
		}
	}
}

// No later snapshot vouches for the log after the newest one, so it is verified by a restore.
func TestTheEndOfTheLogIsVerified(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(40)
		time.Sleep(time.Minute)
		a := w.archive()
		r, err := a.VerifyEnd(t.Context())
		require.NoError(t, err)
		require.Equal(t, w.requireLast().Revision, r.Revision)
		contents, err := a.Contents(t.Context())
		require.NoError(t, err)
		require.False(t, contents.EndsInGap)

		middle := w.to.of("/log/")[1]
		w.to.change(middle, func(b []byte) []byte { return b[:len(b)/2] })
		_, err = a.VerifyEnd(t.Context())
		require.ErrorIs(t, err, ErrDamaged)

		require.NoError(t, w.to.Remove(t.Context(), middle))
		_, err = a.VerifyEnd(t.Context())
		require.ErrorContains(t, err, "lacks log entry")
		contents, err = a.Contents(t.Context())
		require.NoError(t, err)
		require.True(t, contents.EndsInGap)
	})
}

// What is read back is compared, and another snapshot takes the place of one that is of no use.
func TestASnapshotThatIsDamagedOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.to.garbles = 2
		w.start()
		w.write(20)
		require.NoError(t, w.stop())
		require.Len(t, w.to.of("/full/"), 3)
		require.Len(t, w.to.of(".failed"), 2)
		require.EqualValues(t, 2, w.report().FailedChecks)
		require.Contains(t, w.log.String(), "damaged on its way")
		require.Empty(t, w.requireLast().Skipped)
	})
}

// A log that leads elsewhere than to the next snapshot is noticed, although each object is whole.
func TestALogThatLeadsElsewhere(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		time.Sleep(time.Minute)
		// What the log has was never applied.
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
		require.Contains(t, w.log.String(), "does not lead from the one to the other")
		require.EqualValues(t, 1, w.report().FailedChecks)
	})
}

// A cluster that began anew has another archive, although its id is the same. One that lost what it had
// acknowledged is not written over the old one.
func TestAnotherCluster(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		anew := newCluster(t, 8)
		w.c.mu.Lock()
		w.c.state, w.c.entries, w.c.first = anew.state, anew.entries, 1
		w.c.mu.Unlock()
		w.write(10)
		time.Sleep(time.Minute)
		folders, err := w.to.Folders(t.Context())
		require.NoError(t, err)
		require.Len(t, folders, 2)
		require.Contains(t, w.log.String(), "begins anew")
		w.requireLast()
	})
	synctest.Test(t, func(t *testing.T) {
		w := newWork(t)
		w.start()
		w.write(20)
		older := newCluster(t, 7)
		w.c.mu.Lock()
		w.c.state, w.c.entries, w.c.first = older.state, older.entries, 1
		w.c.mu.Unlock()
		time.Sleep(time.Minute)
		require.ErrorContains(t, w.stop(), "has lost what it had acknowledged")
	})
}

// Two archivers write to the same target, and do no harm.
func TestTwoArchivers(t *testing.T) {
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

// What is old goes, once a verified snapshot has taken its place.
func TestOldBackupsGo(t *testing.T) {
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

		// Nothing goes if nothing newer is verified.
		for _, name := range w.to.of(".verified") {
			require.NoError(t, w.to.Remove(t.Context(), name))
		}
		removed, err := w.archive().Expire(t.Context(), time.Now())
		require.NoError(t, err)
		require.Zero(t, removed)
	})
}

// A leader's clock is ahead of the archiver's. The moment is the leader's, also beside a snapshot.
func TestClocksThatDiffer(t *testing.T) {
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

// What a newer version wrote is not called damaged.
func TestANewerVersion(t *testing.T) {
	run(t, func(t *testing.T, w *work) {
		w.write(20)
		w.to.change(w.to.of("/full/")[0], func(b []byte) []byte { b[len("TRIVETSN")] = 99; return b })
		_, err := w.archive().Restore(t.Context(), Moment{}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "use the version of trivet that the cluster has")
		require.NotErrorIs(t, err, ErrDamaged)
	})
}

func TestEncryptionThatIsTurnedOnStaysOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, err := age.GenerateX25519Identity()
		require.NoError(t, err)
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
func TestEncryptedBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, err := age.GenerateX25519Identity()
		require.NoError(t, err)
		file := filepath.Join(t.TempDir(), "key.txt")
		require.NoError(t, os.WriteFile(file, []byte(key.String()+"\n"), 0o600))
		w := newWork(t)
		w.cfg.Keys.Recipients, err = ParseRecipients([]string{key.Recipient().String()})
		require.NoError(t, err)
		w.c.apply(t, put("secret", "plain text"))
		w.start()
		w.write(20)
		time.Sleep(6 * time.Hour)
		w.write(20)
		require.NoError(t, w.stop())
		for name, b := range w.to.objects {
			require.True(t, strings.HasSuffix(name, ".age") || strings.Contains(name, "/checks/"), name)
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
		check, err := w.archive().Verify(t.Context(), fulls[1], fulls)
		require.NoError(t, err)
		require.Equal(t, fulls[0].Index, check.Base)

		stranger, err := age.GenerateX25519Identity()
		require.NoError(t, err)
		w.cfg.Keys.Identities = []age.Identity{stranger}
		_, err = w.archive().Restore(t.Context(), Moment{}, &bytes.Buffer{}, nil)
		require.ErrorContains(t, err, "another key")
		_, err = ParseRecipients([]string{key.String()})
		require.ErrorContains(t, err, "secret key")
	})
}

func TestMetricsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "trivet.prom")
	for i := range 2 {
		require.NoError(t, WriteMetrics(path, Report{Folder: "a", Covered: time.UnixMilli(1_700_000_000_500), Failures: uint64(i)}))
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(b), "\ntrivet_backup_covered_timestamp_seconds{archive=\"a\"} 1700000000.500\n")
	require.Contains(t, string(b), "\ntrivet_backup_failures_total{archive=\"a\"} 1\n")
	require.Contains(t, string(b), "\ntrivet_backup_last_full_timestamp_seconds{archive=\"a\"} 0\n")
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "backups.md"))
	require.NoError(t, err)
	for _, m := range metrics {
		require.Contains(t, string(page), fmt.Sprintf("`%s`", m.name))
	}
}
