package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/datadir"
	"trivet/raftnode/internal/raftconf"
	"trivet/raftnode/internal/snapshotdir"

	"github.com/stretchr/testify/require"
	"trivet/internal/testing/longtest"
)

func recoverAlone(t *testing.T, dir string) (Recovery, error) {
	t.Helper()
	return Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}}, testLog(t), func(Recovery) error { return nil })
}

// A recovery keeps the member's data, from the log or a snapshot, under a new cluster ID. So does a second
// recovery.
func TestRecoverKeepsTheData(t *testing.T) {
	for name, make := range map[string]func(t *testing.T) string{
		"log":      func(t *testing.T) string { return written(t, 20, nil) },
		"bolt":     func(t *testing.T) string { return written(t, 20, func(c *Config) { c.LogStore = LogStoreBoltDB }) },
		"snapshot": snapshotted,
	} {
		t.Run(name, func(t *testing.T) {
			dir := make(t)
			n, err := openAlone(t, dir, nil)
			require.NoError(t, err)
			cluster := n.ClusterID()
			awaitApplied(t, n)
			before := n.store.Stats()
			closeNode(t, n)
			for range 2 {
				r, err := recoverAlone(t, dir)
				require.NoError(t, err)
				require.Equal(t, cluster, r.Cluster)
				require.NotEqual(t, cluster, r.NewCluster)
				require.Equal(t, before.Keys, r.Keys)
				require.Equal(t, before.Revision, r.Revision)
				n, err = openAlone(t, dir, func(c *Config) { c.InitialCluster = nil })
				require.NoError(t, err)
				require.Equal(t, r.NewCluster, n.ClusterID())
				awaitApplied(t, n)
				require.Greater(t, n.store.Stats().CompactRevision, max(before.Revision, 1<<48))
				require.Equal(t, map[string]string{"n1": n.storage.Incarnation}, raftconf.IncarnationsOf(n.configuration()))
				write(t, n, 1)
				before = n.store.Stats()
				cluster = n.ClusterID()
				closeNode(t, n)
			}
		})
	}
}

// awaitApplied waits until a member has applied an entry of its current term.
func awaitApplied(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := within(20 * time.Second)
	defer cancel()
	_, err := n.AwaitRead(ctx, ReadOptions{})
	require.NoError(t, err)
}

// Survivors get the same new cluster ID only if their states are identical.
func TestSurvivorsShareAClusterIDOnlyWithEqualStates(t *testing.T) {
	recoverWithN2 := func(dir string) (Recovery, error) {
		return Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}, {"n2", "127.0.0.1:7172"}}, testLog(t), func(Recovery) error { return nil })
	}
	dir := written(t, 5, nil)
	same := filepath.Join(t.TempDir(), "same")
	require.NoError(t, os.CopyFS(same, os.DirFS(dir)))
	a, err := recoverWithN2(dir)
	require.NoError(t, err)

	more := filepath.Join(t.TempDir(), "more")
	require.NoError(t, os.CopyFS(more, os.DirFS(same)))
	b, err := recoverWithN2(same)
	require.NoError(t, err)
	require.Equal(t, a.NewCluster, b.NewCluster)
	n, err := openAlone(t, more, nil)
	require.NoError(t, err)
	write(t, n, 1)
	closeNode(t, n)
	c, err := recoverWithN2(more)
	require.NoError(t, err)
	require.NotEqual(t, a.NewCluster, c.NewCluster)
}

// A declined recovery writes nothing. After an interrupted one, the member does not start, and the recovery can
// be resumed.
func TestRecoverCanBeDeclinedOrResumed(t *testing.T) {
	dir := written(t, 20, nil)
	_, err := Recover(dir, []Peer{{"n2", "127.0.0.1:7172"}}, testLog(t), func(Recovery) error { return nil })
	require.ErrorContains(t, err, "belongs to member n1, which is not in the list")
	no := errors.New("no")
	_, err = Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}}, testLog(t), func(Recovery) error { return no })
	require.ErrorIs(t, err, no)
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	_, err = recoverAlone(t, dir)
	require.ErrorContains(t, err, "is in use by another process")
	closeNode(t, n)
	_, err = recoverAlone(t, t.TempDir())
	require.ErrorContains(t, err, "is not initialized")

	// Simulate a crash before the last step.
	d, err := datadir.Lock(dir)
	require.NoError(t, err)
	first, err := d.Identity()
	require.NoError(t, err)
	first.RecoverySalt = "drawn by the first attempt"
	require.NoError(t, d.SetIdentity(first))
	d.Close()
	r, err := recoverAlone(t, dir)
	require.NoError(t, err)
	d, err = datadir.Lock(dir)
	require.NoError(t, err)
	first.State = datadir.StateRecovering
	require.NoError(t, d.SetIdentity(first))
	d.Close()
	_, err = openAlone(t, dir, nil)
	require.ErrorContains(t, err, "was being recovered: run the recovery again")
	again, err := recoverAlone(t, dir)
	require.NoError(t, err)
	require.Equal(t, r.NewCluster, again.NewCluster)
	n, err = openAlone(t, dir, nil)
	require.NoError(t, err)
	write(t, n, 1)
	closeNode(t, n)
}

// A member does not start without its newest log file. A recovery reports the loss, and continues.
func TestRecoverReportsAndAcceptsALostNewestLogFile(t *testing.T) {
	for says, remains := range map[string][]byte{"is missing": nil, "is empty or corrupt": []byte("not a segment")} {
		t.Run(says, func(t *testing.T) {
			dir := snapshotted(t)
			gone := tailSegment(t, dir)
			require.NoError(t, os.Remove(gone))
			if remains != nil {
				require.NoError(t, os.WriteFile(gone, remains, 0o600))
			}
			_, err := openAlone(t, dir, nil)
			require.ErrorContains(t, err, gone+" "+says)

			no := errors.New("no")
			_, err = Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}}, testLog(t), func(Recovery) error { return no })
			require.ErrorIs(t, err, no)
			left, _ := os.ReadFile(gone)
			require.True(t, reflect.DeepEqual(remains, left), "a recovery that is declined neither makes nor changes the file")

			done, err := recoverAlone(t, dir)
			require.NoError(t, err)
			require.Contains(t, done.Lost, gone+" "+says)
			require.GreaterOrEqual(t, done.Revision, uint64(1+40), "a snapshot has the first 40 writes")
			left, _ = os.ReadFile(gone + ".damaged")
			require.Equal(t, remains, left)
			n, err := openAlone(t, dir, nil)
			require.NoError(t, err)
			require.Equal(t, done.NewCluster, n.ClusterID())
			write(t, n, 1)
			require.Greater(t, n.store.Stats().CompactRevision, done.Revision)
			closeNode(t, n)
		})
	}

	dir := written(t, 20, nil)
	gone := tailSegment(t, dir)
	require.NoError(t, os.Remove(gone))
	_, err := recoverAlone(t, dir)
	require.ErrorContains(t, err, gone+" is missing")
	require.ErrorContains(t, err, "is empty and there is no snapshot")
}

// The newest snapshot ends in the file that is lost, so the older file looks like a log that the snapshot has replaced. If a recovery deleted
// that log before it is confirmed, the member would start again, and count in its old cluster without what it had acknowledged.
func TestADeclinedRecoveryKeepsAllLogFiles(t *testing.T) {
	longtest.Skip(t)
	dir := filepath.Join(t.TempDir(), "data")
	n, err := openAlone(t, dir, nil)
	require.NoError(t, err)
	older, value := tailSegment(t, dir), strings.Repeat("x", 1<<20)
	for tailSegment(t, dir) == older {
		rs, err := n.Propose(t.Context(), []*trivetpb.Command{put("key", value)})
		require.NoError(t, err)
		require.Nil(t, rs[0].Problem)
	}
	write(t, n, 1)
	require.NoError(t, n.snapshot())
	revision := n.store.Revision()
	closeNode(t, n)
	corrupted := tailSegment(t, dir)
	require.NoError(t, os.WriteFile(corrupted, []byte("not a segment"), 0o600))

	no := errors.New("no")
	_, err = Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}}, testLog(t), func(Recovery) error { return no })
	require.ErrorIs(t, err, no)
	require.FileExists(t, older)
	_, err = openAlone(t, dir, nil)
	require.ErrorContains(t, err, corrupted+" is empty or corrupt")

	done, err := recoverAlone(t, dir)
	require.NoError(t, err)
	require.Equal(t, revision, done.Revision)
	require.FileExists(t, corrupted+".damaged")
	n, err = openAlone(t, dir, nil)
	require.NoError(t, err)
	require.Equal(t, done.NewCluster, n.ClusterID())
	closeNode(t, n)
}

// A corrupt log or snapshot is named, and fails the recovery.
func TestRecoverRefusesCorruptFiles(t *testing.T) {
	dir := written(t, 20, nil)
	flip(t, tailSegment(t, dir), 1600, 1)
	_, err := recoverAlone(t, dir)
	require.ErrorContains(t, err, filepath.Join(dir, "raft", "wal"))

	dir = snapshotted(t)
	states, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	require.NoError(t, err)
	for _, state := range states {
		flip(t, state, 100, 1)
	}
	_, err = recoverAlone(t, dir)
	require.ErrorContains(t, err, "snapshot")
	require.Equal(t, datadir.StateReady, identityIn(t, dir).State)
}

// Neither a copy of the newest snapshot nor a corrupt name in an older one prevents a recovery.
func TestRecoverIgnoresSnapshotCopiesAndCorruptOlderSnapshots(t *testing.T) {
	dir := snapshotted(t)
	where := filepath.Join(dir, "snapshots")
	newer, older := bothSnapshots(t, dir)
	newest := filepath.Join(where, newer.ID)
	require.NoError(t, os.CopyFS(newest+".bak", os.DirFS(newest)))
	replaceInMeta(t, filepath.Join(where, older.ID), older.ID, "1-2-3")
	plan, err := recoverAlone(t, dir)
	require.NoError(t, err)
	n, err := openAlone(t, dir, func(c *Config) { c.InitialCluster = nil })
	require.NoError(t, err)
	defer closeNode(t, n)
	require.Equal(t, plan.Keys, n.store.Stats().Keys)
	require.DirExists(t, newest+".bak")
}

// The machine's clock is behind, and the directory has no log after its snapshot. Each earlier recovery has
// left a snapshot that ends at the same entry.
func TestRecoverSucceedsAlthoughTheClockIsBehind(t *testing.T) {
	for rivals := 1; rivals <= snapshotdir.Retained; rivals++ {
		dir := written(t, 5, nil)
		for range rivals {
			_, err := recoverAlone(t, dir)
			require.NoError(t, err)
		}
		paths, err := filepath.Glob(filepath.Join(dir, "snapshots", "*"))
		require.NoError(t, err)
		require.Len(t, paths, rivals)
		for i, path := range paths {
			name := filepath.Base(path)
			renameSnapshot(t, path, fmt.Sprint(name[:strings.LastIndex(name, "-")+1], time.Now().Add(time.Duration(1+i)*time.Hour).UnixMilli()))
		}

		_, err = Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}, {"n2", "127.0.0.1:7172"}}, testLog(t), func(Recovery) error { return nil })
		require.NoError(t, err)
		again, err := Recover(dir, []Peer{{"n1", "127.0.0.1:7171"}}, testLog(t), func(Recovery) error { return errors.New("only looking") })
		require.EqualError(t, err, "only looking")
		require.Len(t, again.Before, 2, "the configuration that the folder has now")
	}
}

// A crash leaves a new snapshot beside the log that it replaces. The members are the snapshot's, not those of an entry before its end.
func TestRecoverIgnoresConfigurationsThatASnapshotReplaces(t *testing.T) {
	dir, ahead := written(t, 5, nil), filepath.Join(t.TempDir(), "ahead")
	require.NoError(t, os.CopyFS(ahead, os.DirFS(dir)))
	peers := []Peer{{"n1", "127.0.0.1:7171"}, {"n2", "127.0.0.1:7172"}}
	whole, err := Recover(ahead, peers, testLog(t), func(Recovery) error { return nil })
	require.NoError(t, err)
	require.Len(t, whole.Before, 1, "what the log says")
	require.NoError(t, os.CopyFS(filepath.Join(dir, "snapshots"), os.DirFS(filepath.Join(ahead, "snapshots"))))

	resumed, err := Recover(dir, peers, testLog(t), func(Recovery) error { return nil })
	require.NoError(t, err)
	require.Len(t, resumed.Before, 2)
	require.Equal(t, whole.NewCluster, resumed.NewCluster)
}

func TestRecoveringTwoCopiesOfADirectoryReusesNoClusterIDOrRevision(t *testing.T) {
	original := written(t, 5, nil)
	var cluster string
	var revision uint64
	for range 2 {
		dir := filepath.Join(t.TempDir(), "copy")
		require.NoError(t, os.CopyFS(dir, os.DirFS(original)))
		_, err := recoverAlone(t, dir)
		require.NoError(t, err)
		n, err := openAlone(t, dir, nil)
		require.NoError(t, err)
		write(t, n, 5)
		require.NotEqual(t, cluster, n.ClusterID())
		require.Greater(t, n.store.Stats().CompactRevision, revision)
		cluster, revision = n.ClusterID(), n.store.Revision()
		closeNode(t, n)
	}
}
