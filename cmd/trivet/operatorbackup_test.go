package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

// These actions of TestOperatorActions try to make a restore return the wrong state.

// phaseKey is overwritten at each step, so that its value identifies a restored state.
const phaseKey = "phase"

func (o *operator) nextPhase() string {
	phase := rand.Text()
	_, err := o.load.client.Put(o.t.Context(), phaseKey, []byte(phase))
	require.NoError(o.t, err)
	return phase
}

func (o *operator) readSnapshot(file string) *store.Store {
	data, err := os.ReadFile(file)
	require.NoError(o.t, err)
	state := store.New()
	require.NoError(o.t, state.Restore(bytes.NewReader(data)))
	return state
}

// restoredPhase runs trivet restore, and returns the phase of the result, or "" if it fails.
func (o *operator) restoredPhase(flags ...string) (phase, output string) {
	status, output := o.try(append([]string{"restore", "-o", o.path("phase.snapshot")}, flags...)...)
	if status != 0 {
		return "", output
	}
	item, _, _ := o.readSnapshot(o.path("phase.snapshot")).Get([]byte(phaseKey))
	return string(item.Value), output
}

// pruneAndFailOneOffs takes one-off backups of a cluster that compacts its log in between, so each gets an archive.
func (o *operator) pruneAndFailOneOffs() {
	target := o.t.TempDir()
	o.reconfigure("--snapshot-bytes", "1MiB")
	backUp := []string{"backup", "--to", target}
	var newest string
	var archives []string
	require.NoError(o.t, poll(func() bool {
		for range 3 {
			_, err := o.load.client.Put(o.t.Context(), "churn", make([]byte, 512<<10))
			require.NoError(o.t, err)
		}
		newest = o.nextPhase()
		o.must(backUp...)
		archives, _ = filepath.Glob(filepath.Join(target, "*"))
		return len(archives) == 3
	}), "the cluster does not compact its log")
	requireNewest := func() {
		phase, output := o.restoredPhase("--from", target, "--cluster", filepath.Base(archives[0]), "--yes")
		require.Equal(o.t, newest, phase, output)
		o.must("backup", "verify", "--from", target)
	}
	require.NoError(o.t, os.RemoveAll(archives[1]))
	requireNewest()

	// Like a full disk, a dangling link rejects the snapshot, but not the empty objects before it.
	link := archives[0] + ".4-gap/full"
	require.NoError(o.t, os.Mkdir(filepath.Dir(link), 0o700))
	require.NoError(o.t, os.Symlink("missing/directory", link))
	o.nextPhase()
	status, output := o.try(backUp...)
	require.NotZero(o.t, status, output)
	require.DirExists(o.t, archives[0]+".4-gap/anchors", output)
	require.NoError(o.t, os.Remove(link))
	requireNewest()
	o.reconfigure("--snapshot-bytes", "auto")
}

var restoreChoice = regexp.MustCompile(`--archive \S+ --index \d+`)

// leadWithWrongClock requires that times before and after the episode restore their state, or offer it as a choice.
func (o *operator) leadWithWrongClock(offset time.Duration) {
	program, ok := o.withWrongClock(offset)
	if !ok {
		return
	}
	times := map[string]time.Time{}
	note := func() {
		phase := o.nextPhase()
		times[phase] = time.Now()
		o.load.awaitWrites(3)
		o.nextPhase()
		o.awaitCovered()
	}
	note()
	i := (o.leader() + 1 + o.rnd.IntN(2)) % 3
	o.restart(i, program)
	require.NoError(o.t, poll(func() bool {
		_, err := o.load.client.TransferLeadership(o.t.Context(), fmt.Sprint("n", i+1))
		return err == nil
	}))
	o.nextPhase()
	o.restart(i, "")
	o.awaitCovered()
	note()
	for want, at := range times {
		from := []string{"--from", o.path("target"), "--cluster", o.cluster()}
		phase, output := o.restoredPhase(append(from, "--to", at.Format(time.RFC3339Nano))...)
		phases := []string{phase}
		for _, choice := range restoreChoice.FindAllString(output, -1) {
			phase, _ := o.restoredPhase(slices.Concat(from, strings.Fields(choice))...)
			phases = append(phases, phase)
		}
		require.Contains(o.t, phases, want, output)
	}
}

func (o *operator) archiveWithWrongClock() {
	program, ok := o.withWrongClock(365 * 24 * time.Hour)
	if !ok {
		return
	}
	o.must("backup", "--to", o.path("target")) // which would make the earlier objects expendable
	o.archiver.Kill()
	objects, _ := filepath.Glob(o.path("target/*/*/0*"))
	objects = slices.DeleteFunc(objects, func(object string) bool { return filepath.Base(filepath.Dir(object)) == "idle" }) // each mark replaces the last
	o.archiver = startProgram(o.t, program, o.Dir(), o.env(), "backup", "run", "--to", o.path("target"), "--every", "1s", "--full-every", "1m")
	require.NoError(o.t, o.archiver.await("backing up"))
	o.load.awaitWrites(80) // time for a snapshot, and the expiry that follows it
	o.startArchiver()
	for _, object := range objects {
		require.FileExists(o.t, object)
	}
}
