package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// withExpiredDeadLetter returns a store in which a job's payload has expired before the TTL of its error.
func withExpiredDeadLetter(t *testing.T, level uint64) *Store {
	s := storeAt(t, level)
	do(t, s, enqueueOp("q", "job", 0))
	received := receiveJobs(t, s, 1, 0).Jobs[0]
	nack := nackOf(received, "boom")
	nack.GetJob().Dead = true
	touch := func(part jobPart, ttlMS uint64) *trivetpb.Command {
		return opCommand(touchFor(string(job{"q", string(received.Id)}.appendKey(nil, part)), ttlMS))
	}
	fine(t, s, 0, opCommand(nack), touch(partData, 1000), touch(partDead, 1001), touch(partTries, 1002), touch(partError, 3_600_000))
	fine(t, s, 2000, expire())
	require.Zero(t, s.Stats().Keys)
	return s
}

// withSharedID returns a store in which a client has chosen a session's ID for a lease.
func withSharedID(t *testing.T, level uint64) *Store {
	s, chosen := storeAt(t, level), grant(3_600_000)
	chosen.GetLeaseGrant().Id = opened(t, s, 3_600_000, false)
	fine(t, s, 0, chosen, opCommand(leasePut("k", "v", chosen.GetLeaseGrant().Id)))
	return s
}

// The golden files were written by the release that introduced level 8, which cannot read them.
var leftoversOfLevel8 = map[string]func(*testing.T, uint64) *Store{
	"snapshot7emptylease.golden": withExpiredDeadLetter,
	"snapshot7sharedid.golden":   withSharedID,
}

func TestLevel8SnapshotWithAnEmptyLeaseOrASharedIDMatchesLogReplay(t *testing.T) {
	for name, build := range leftoversOfLevel8 {
		t.Run(name, func(t *testing.T) {
			replayed, loaded := build(t, 8), New()
			file := golden(t, name, snapshotOf(t, replayed).Bytes())
			_, err := VerifySnapshot(bytes.NewReader(file))
			require.NoError(t, err)
			require.NoError(t, loaded.Restore(bytes.NewReader(file)))
			require.EqualValues(t, 1, loaded.Stats().Leases)
			require.Equal(t, replayed.Stats(), loaded.Stats())
			for _, s := range []*Store{replayed, loaded} {
				fine(t, s, 4_000_000, expire())
			}
			require.Zero(t, loaded.Stats().Leases)
			require.Equal(t, replayed.Stats(), loaded.Stats())
		})
	}
}

func TestLevel8BackupWithAnEmptyLeaseOrASharedIDNeedsLevel9(t *testing.T) {
	for name := range leftoversOfLevel8 {
		t.Run(name, func(t *testing.T) {
			s, file := storeAt(t, 8), stored(t, name)
			_, err := s.CheckBackup(bytes.NewReader(file), 0)
			require.ErrorContains(t, err, "needs level 9")
			require.Equal(t, trivetpb.Code_BAD_REQUEST, at(t, s, 0, uploadAll(1, file, 1<<20)...).Problem.GetCode(), "as on a released member")

			apply(t, s, levelEntry(9))
			restoreFile(t, s, 0, file)
			require.Equal(t, s.Stats().Keys, s.Stats().Leases)
			restored(t, s)
		})
	}
}

func TestTTLLeaseIsRemovedWithItsKeyFromLevel9(t *testing.T) {
	require.Zero(t, withExpiredDeadLetter(t, 9).Stats().Leases)

	s := withExpiredDeadLetter(t, 8)
	fine(t, s, 2000, grant(1000), opCommand(ttlPut("k", "", 1000)))
	require.EqualValues(t, 3, s.Stats().Leases)
	apply(t, s, levelEntry(9))
	require.EqualValues(t, 2, restored(t, s).Stats().Leases)
}

// endsOfTwoInstances each end the leases of the instances i and j in one revision.
func endsOfTwoInstances() []*trivetpb.Command {
	replace := join("p", "i", "h:2")
	replace.GetPoolJoin().Replace = true
	return []*trivetpb.Command{deletePool("p", true), replace}
}

// withJobOnEndedLeases returns a store in which a scheduled job's delayed/ID and another of its keys
// were deleted with two leases.
func withJobOnEndedLeases(t *testing.T, level uint64, other jobPart, end *trivetpb.Command) *Store {
	s := storeAt(t, level)
	j := job{"q", string(fine(t, s, 0, putPool("p", 1), opCommand(groupOp("ann", "job", 60_000))).GetJob().Id)}
	attach := func(part jobPart, instance, address string) {
		lease := fine(t, s, 0, join("p", instance, address)).GetPool().Lease
		fine(t, s, 0, opCommand(leasePut(string(j.appendKey(nil, part)), "ann", lease)))
	}
	attach(partDelayed, "i", "h:1")
	attach(other, "j", "h:2")
	fine(t, s, 0, end)
	return s
}

// changedTwice returns a key with two retained versions of one revision after the given one, or "".
func changedTwice(s *Store, revision uint64) string {
	changes := &s.state.keys.history.changes
	for i := changes.n - 1; i >= 0 && changes.at(i).v.Mod > revision; i-- {
		if c := changes.at(i); c.v.Prev() != nil && c.v.Prev().Mod == c.v.Mod {
			return c.chain.Key()
		}
	}
	return ""
}

func TestLeasesThatEndTogetherChangeEachKeyOnce(t *testing.T) {
	for _, end := range endsOfTwoInstances() {
		for part := range partSettings {
			s := withJobOnEndedLeases(t, Level, part, end)
			require.Empty(t, changedTwice(s, 0))
			q, _ := restored(t, s).Queue("q")
			require.EqualValues(t, cast.Bit(part != partData && part != partJob), q.Ready, "part %d", part)
		}
	}
}

// The golden file was written by the release that introduced level 9, which cannot read it.
func TestSnapshotLoadsDespiteTwoVersionsOfAKeyAtOneRevision(t *testing.T) {
	replayed, loaded := withJobOnEndedLeases(t, 9, partGroup, deletePool("p", true)), New()
	file := golden(t, "snapshot8twoversions.golden", snapshotOf(t, replayed).Bytes())
	require.NoError(t, loaded.Restore(bytes.NewReader(file)))
	require.Contains(t, changedTwice(loaded, 0), "/group/")
	for _, next := range []*trivetpb.Command{expire(), compactTo(replayed.Revision())} {
		fine(t, replayed, 0, next)
		fine(t, loaded, 0, next)
		require.Equal(t, replayed.Stats(), restored(t, loaded).Stats())
		require.Equal(t, recordsOf(t, replayed), recordsOf(t, loaded))
	}

	s := storeAt(t, 9)
	_, err := s.CheckBackup(bytes.NewReader(file), 0)
	require.ErrorContains(t, err, "needs level 10")
	require.Equal(t, trivetpb.Code_BAD_REQUEST, at(t, s, 0, uploadAll(1, file, 1<<20)...).Problem.GetCode(), "as on a released member")
	apply(t, s, levelEntry(10))
	restoreFile(t, s, 0, file)
	require.Equal(t, replayed.Stats().Keys, s.Stats().Keys)
}
