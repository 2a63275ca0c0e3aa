package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

const someUnixMicros = 1_800_000_000_000_000

func clusterMarker(cluster string, unixMicros uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{
		Seed: statehash.OfText(cluster), Cluster: cluster, UnixMicros: unixMicros, Settings: &trivetpb.Settings{Level: levels.Lineage},
	}}}
}

func advanceTo(n uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Advance{Advance: &trivetpb.Advance{AtLeast: n}}}
}

func restoreAt(file []byte, unixMicros uint64) []*trivetpb.Command {
	commands := uploadAll(1, file, 1<<20)
	commands[len(commands)-1].GetRestoreCommit().UnixMicros = unixMicros
	return commands
}

func recoveredStore(t *testing.T) *Store {
	s := New()
	fine(t, s, 0, opCommand(putOp("k", "v")))
	s.Detach(Lineage{Cluster: "old", Ancestors: []string{"older"}})
	fine(t, s, 0, clusterMarker("new", someUnixMicros))
	return s
}

func TestGoldenSnapshotOfFormat6(t *testing.T) {
	s, old := recoveredStore(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot6.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, Lineage{"new", []string{"older", "old"}}, old.Lineage())
	require.EqualValues(t, someUnixMicros, old.Revision())
}

func TestRestoresAndRecoveriesNeverReissueARevisionLockTokenOrLeaseID(t *testing.T) {
	longtest.Skip(t)
	for seed := range uint64(10) {
		rnd, now := rand.New(rand.NewPCG(seed, 0)), uint64(someUnixMicros)
		s := New()
		fine(t, s, 0, clusterMarker("first", now))
		var files [][]byte
		var revision, token uint64
		leases := map[uint64]bool{}
		for step := range 30 {
			files = append(files, snapshotOf(t, s).Bytes())
			for i := range 1 + rnd.IntN(5) {
				put := fine(t, s, 0, opCommand(putOp("k", "v")))
				require.Greater(t, put.Revision, revision, "seed %d, step %d", seed, step)
				revision = put.Revision
				holder := fine(t, s, 0, acquire(fmt.Sprint("lock-", step, "-", i), "", 9000, 0)).GetLock().Holder
				require.Greater(t, holder.Token, token, "seed %d, step %d", seed, step)
				require.False(t, leases[holder.Lease], "seed %d, step %d", seed, step)
				token, leases[holder.Lease] = holder.Token, true
			}
			now += 100
			file, marker := files[rnd.IntN(len(files))], clusterMarker(fmt.Sprint("cluster-", step), now)
			switch rnd.IntN(4) {
			case 0:
				s = New()
				fine(t, s, 0, marker)
				fine(t, s, 0, restoreAt(file, now)...)
			case 1:
				fine(t, s, 0, restoreAt(file, now)...)
			case 2:
				require.NoError(t, s.Restore(bytes.NewReader(file)))
				s.Detach(s.Lineage())
				fine(t, s, 0, marker)
			case 3:
				fine(t, s, 0, advanceTo(now))
			}
			_, err := s.Watch(nil, revision+1)
			require.Equal(t, trivetpb.Code_COMPACTED, err.(*trivetpb.Problem).Code)
			restored(t, s)
		}
	}
}

func TestRestoringAnotherClustersBackupJumpsTheRevision(t *testing.T) {
	source := recoveredStore(t)
	file := snapshotOf(t, source).Bytes()
	for clock, want := range map[uint64]uint64{
		someUnixMicros + 5: someUnixMicros + 5,
		1000:               someUnixMicros + fallbackJump,
		1 << 60:            someUnixMicros + fallbackJump,
	} {
		s := New()
		fine(t, s, 0, clusterMarker("target", clock))
		require.Equal(t, want, fine(t, s, 0, restoreAt(file, clock)...).Revision)
		require.Equal(t, Lineage{"target", []string{"older", "old", "new"}}, s.Lineage())
	}
	require.EqualValues(t, someUnixMicros+2, fine(t, source, 0, restoreAt(file, someUnixMicros+99)...).Revision, "a cluster's own past needs no jump")
}

func TestRevisionJumpWithinAnEntryCompactsOnlyTheWritesBeforeIt(t *testing.T) {
	s := New()
	require.NotNil(t, at(t, s, 0, advanceTo(1000)).Problem, "before its level")
	fine(t, s, 0, clusterMarker("c", 0), opCommand(putOp("gone", "")))
	open, err := s.Watch(nil, 0)
	require.NoError(t, err)
	defer open.Close()
	fine(t, s, 0, opCommand(putOp("a", "1")), opCommand(deleteOp("gone")), advanceTo(someUnixMicros), opCommand(putOp("a", "2")))
	_, err = open.Next()
	require.Equal(t, trivetpb.Code_COMPACTED, err.(*trivetpb.Problem).Code)
	require.Equal(t, map[string]string{"a": "1"}, contents(view(t, s, someUnixMicros)))
	resumed, err := s.Watch(nil, someUnixMicros+1)
	require.NoError(t, err)
	defer resumed.Close()
	f, err := resumed.Next()
	require.NoError(t, err)
	require.EqualValues(t, someUnixMicros+1, f.Revision)
	restored(t, s)
}

func TestRecoveryIssuesNewFencingTokensForPoolPartitions(t *testing.T) {
	s := pooled(t, 4)
	fine(t, s, 0, join("b", "one", "10.0.0.1:80"))
	s.Detach(Lineage{Cluster: "old"})
	fine(t, s, 0, clusterMarker("new", someUnixMicros))
	require.Contains(t, contents(view(t, s, 0))["pools/b/partitions/3"], fmt.Sprintf(`"owner":"one","token":%d`, uint64(someUnixMicros+4)))
	restored(t, s)
}
