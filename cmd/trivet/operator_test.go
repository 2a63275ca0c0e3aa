package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/connect"
)

// TestOperatorActions applies operator actions and mistakes in random order to real processes,
// while one client keeps running throughout (operatorload_test.go). It checks that:
//
//  1. there is never a second cluster beside a live one;
//  2. no revision, lease ID or fencing token is issued twice, and watches and caches resynchronize;
//  3. an older copy of a data directory is refused, and no acknowledged write is lost to it;
//  4. a backup that reports healthy restores exactly one history, at the point that was asked for;
//  5. whatever a cluster held restores into a new one with the same configuration.
//
// `make operator SEED=N ROUNDS=M` runs it.
func TestOperatorActions(t *testing.T) {
	if os.Getenv("TRIVET_OPERATOR_SEED") == "" {
		t.Skip("takes a minute or two; make operator runs it")
	}
	seed, err := strconv.ParseUint(os.Getenv("TRIVET_OPERATOR_SEED"), 10, 64)
	require.NoError(t, err)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ROUNDS"), "1"))
	require.NoError(t, err)
	o := &operator{testCluster: newTestCluster(t), t: t, archiver: &process{}, rnd: rand.New(rand.NewPCG(seed, 0))}
	// All members have one command line, with the initial cluster that is easiest to duplicate.
	for _, m := range o.nodes {
		m.Bootstrap = []string{"--initial-cluster", o.peer(0), "--join", strings.Join(o.URLs(), ",")}
	}
	o.growFrom(0)
	o.load = startOperatorLoad(t, o.URLs())
	o.seedData()
	o.startArchiver()
	o.check()

	actions := []struct {
		name string
		do   func()
	}{
		{"wipe the initial member", func() { o.wipe(0) }},
		{"wipe another member", func() { o.wipe(1 + o.rnd.IntN(2)) }},
		{"roll back a member", o.rollBackOne},
		{"roll back all members and recover", o.rollBackAll},
		{"restore a backup into two new clusters in turn", o.restoreTwice},
		{"restart the archiver", o.startArchiver},
		{"lose an object", func() { o.harmObject(os.Remove) }},
		{"corrupt an object", func() { o.harmObject(flipAByte) }},
		{"prune a one-off backup, and fail another", o.pruneAndFailOneOffs},
		{"lead with a clock that is ahead", func() { o.leadWithWrongClock(2 * time.Hour) }},
		{"lead with a clock that is behind", func() { o.leadWithWrongClock(-2 * time.Hour) }},
		{"archive with a clock that is ahead", o.archiveWithWrongClock},
		{"hold the feature level", o.holdLevel},
		{"move to small disks", o.shrinkDisks},
	}
	for round := range rounds {
		for _, i := range o.rnd.Perm(len(actions)) {
			t.Logf("seed %d: %s", seed, actions[i].name)
			actions[i].do()
			o.check()
		}
		t.Logf("seed %d: fill the quota, and restore into a new cluster", seed)
		o.loseFullCluster(round)
		o.check()
	}
}

type operator struct {
	*testCluster
	t        *testing.T
	rnd      *rand.Rand
	load     *operatorLoad
	archiver *process
	clusters []string // every cluster ID so far; the last one is current
	backups  []operatorBackup

	smallDisks bool
}

// operatorBackup is a snapshot file restored from the archive, and what it must hold.
type operatorBackup struct {
	file string
	at   checkpoint
}

func (o *operator) peer(i int) string       { return o.nodes[i].ID + "=" + o.nodes[i].Peer }
func (o *operator) cluster() string         { return o.clusters[len(o.clusters)-1] }
func (o *operator) path(name string) string { return filepath.Join(o.Dir(), name) }

func (o *operator) env() []string {
	return append(os.Environ(), "TRIVET_ENDPOINTS="+strings.Join(o.URLs(), ","))
}

func (o *operator) try(args ...string) (status int, output string) {
	o.t.Helper()
	cmd := exec.CommandContext(o.bounded(), "trivet", args...)
	cmd.Dir, cmd.Env = o.Dir(), o.env()
	out, err := cmd.CombinedOutput()
	require.NotEqual(o.t, -1, cmd.ProcessState.ExitCode(), "%v: %v: %s", args, err, out)
	return cmd.ProcessState.ExitCode(), string(out)
}

func (o *operator) must(args ...string) {
	o.t.Helper()
	status, output := o.try(args...)
	require.Zero(o.t, status, "%v: %s", args, output)
}

func (o *operator) killAll() {
	for _, m := range o.nodes {
		m.Kill()
	}
}

func (o *operator) clusterOf(i int) string {
	ctx, cancel := context.WithTimeout(o.t.Context(), deadline)
	defer cancel()
	id, err := connect.ClusterAt(ctx, o.url(i))
	require.NoError(o.t, err)
	return id
}

// growFrom starts a member as a new cluster, and joins the others with empty directories.
func (o *operator) growFrom(first int) {
	o.start(first)
	o.await(first)
	require.NotContains(o.t, o.clusters, o.clusterOf(first), "a cluster ID was reused")
	o.clusters = append(o.clusters, o.clusterOf(first))
	o.join((first + 1) % 3)
	o.join((first + 2) % 3)
}

func (o *operator) join(i int) {
	o.emptyData(i)
	o.start(i)
	o.await(i)
	require.Equal(o.t, o.cluster(), o.clusterOf(i), "n%d bootstrapped a second cluster", i+1)
	require.NoError(o.t, poll(func() bool {
		a, err := connect.NewRawClient(connect.Credentials{}).Ask(o.t.Context(), o.url(i))
		return err == nil && a.Role != "replica"
	}))
}

// wipe restarts a member with an empty directory. The operator may forget to remove it first.
func (o *operator) wipe(i int) {
	o.nodes[i].Kill()
	if o.rnd.IntN(2) == 0 {
		o.must("cluster", "remove", fmt.Sprint("n", i+1))
	}
	o.join(i)
}

// copyData copies a member's directory, either stopped or frozen as for a volume snapshot, and
// returns a function that kills the member and puts the copy back.
func (o *operator) copyData(i int) (rollBack func()) {
	old := filepath.Join(o.t.TempDir(), "copy")
	if o.rnd.IntN(2) == 0 {
		o.process(i).Signal(syscall.SIGSTOP)
		defer o.process(i).Signal(syscall.SIGCONT)
	} else {
		o.stop(i)
		defer o.await(i)
		defer o.start(i)
	}
	o.run("cp", "-R", o.data(i), old) // keeps the log sparse
	return func() {
		o.nodes[i].Kill()
		o.emptyData(i)
		o.run("cp", "-R", old+"/.", o.data(i))
	}
}

func (o *operator) rollBackOne() {
	i := o.rnd.IntN(3)
	rollBack := o.copyData(i)
	o.load.awaitWrites(60) // the writes are paced, so this spans several of the peers' polling intervals
	o.await(i)
	rollBack()
	o.start(i)
	require.NoError(o.t, o.process(i).await("the data directory is an older copy"))
	o.wipe(i)
}

// rollBackAll follows the documented procedure: recover one copy, and join the others to it.
func (o *operator) rollBackAll() {
	i := o.rnd.IntN(3)
	at := o.load.checkpoint()
	o.load.awaitWrites(5)
	o.must("list", "--endpoints", o.url(i), loadPrefix) // the member has caught up
	rollBack := o.copyData(i)
	o.load.awaitWrites(10)
	o.killAll()
	rollBack()
	o.load.rewind(at)
	require.NoError(o.t, os.WriteFile(o.path("peers"), []byte(o.peer(i)), 0o600))
	o.must("recover", "--data", o.data(i), "--peers", o.path("peers"), "--yes")
	o.growFrom(i)
}

// replaceCluster bootstraps an empty cluster, into which the caller restores a checkpoint.
func (o *operator) replaceCluster(at checkpoint) {
	o.killAll()
	o.emptyData(0)
	o.growFrom(0)
	o.load.rewind(at)
}

func (o *operator) restoreTwice() {
	backup := o.backups[o.rnd.IntN(len(o.backups))]
	for range 2 {
		o.load.awaitWrites(10)
		o.replaceCluster(backup.at)
		o.must("snapshot", "restore", backup.file, "--yes")
		o.load.verify()
	}
}

func (o *operator) startArchiver() {
	o.archiver.Kill()
	o.archiver = startProcess(o.t, o.Dir(), o.env(), "backup", "run", "--to", o.path("target"), "--every", "1s", "--metrics-file", o.path("metrics"))
}

var coveredMetric = regexp.MustCompile(`(?m)^trivet_backup_covered_timestamp_seconds\S* (\S+)$`)

// awaitCovered waits until the archiver claims to cover this moment. Like the shipped unit, it
// restarts an archiver that exits.
func (o *operator) awaitCovered() {
	now := float64(time.Now().UnixMicro()) / 1e6
	require.NoError(o.t, poll(func() bool {
		if !o.archiver.Running() {
			o.startArchiver()
		}
		metrics, _ := os.ReadFile(o.path("metrics")) // absent at first
		m := coveredMetric.FindSubmatch(metrics)
		if m == nil {
			return false
		}
		covered, err := strconv.ParseFloat(string(m[1]), 64)
		return err == nil && covered > now
	}), "the backup does not catch up")
}

// restoreLatest reports whether the archive can be restored. If so, the result must hold the checkpoint.
func (o *operator) restoreLatest(at checkpoint) (ok bool, output string) {
	file := filepath.Join(o.t.TempDir(), "snapshot")
	status, output := o.try("restore", "--from", o.path("target"), "--cluster", o.cluster(), "-o", file)
	if status != 0 {
		return false, output
	}
	state := o.readSnapshot(file)
	at.require(o.t, "the backup", func(key string) bool {
		_, found, _ := state.Get([]byte(key))
		return found
	})
	o.backups = append(o.backups, operatorBackup{file, at})
	return true, output
}

// harmObject corrupts or removes one object of the archive, except the last log segment, whose loss is
// undetectable.
func (o *operator) harmObject(harm func(path string) error) {
	at := o.load.checkpoint()
	o.awaitCovered()
	o.archiver.Kill()
	snapshots, _ := filepath.Glob(o.path("target/" + o.cluster() + "*/full/*.snapshot"))
	segments, _ := filepath.Glob(o.path("target/" + o.cluster() + "*/log/*.zst"))
	require.NotEmpty(o.t, segments)
	objects := slices.Concat(snapshots, segments[:len(segments)-1])
	require.NoError(o.t, harm(objects[o.rnd.IntN(len(objects))]))
	restores, output := o.restoreLatest(at)
	status, _ := o.try("backup", "verify", "--from", o.path("target"), "--cluster", o.cluster())
	require.True(o.t, restores || status != 0, "verify passed, but the restore failed: %s", output)
}

func flipAByte(path string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b[len(b)/2] ^= 0xff
	return os.WriteFile(path, b, 0o600)
}

func (o *operator) check() {
	o.load.verify()
	for i := range o.nodes {
		require.Equal(o.t, o.cluster(), o.clusterOf(i))
	}
	at := o.load.checkpoint()
	o.awaitCovered()
	ok, output := o.restoreLatest(at)
	require.True(o.t, ok, "the archiver reports healthy, but the restore failed: %s", output)
}
