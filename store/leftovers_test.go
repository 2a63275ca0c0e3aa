package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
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

func TestSnapshotsWithLeftoversLoadAsTheLogReplays(t *testing.T) {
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

func TestBackupsWithLeftoversAreRestoredOnceAllMembersCan(t *testing.T) {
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

func TestATTLEndsWithItsKeyFromLevel9(t *testing.T) {
	require.Zero(t, withExpiredDeadLetter(t, 9).Stats().Leases)

	s := withExpiredDeadLetter(t, 8)
	fine(t, s, 2000, grant(1000), opCommand(ttlPut("k", "", 1000)))
	require.EqualValues(t, 3, s.Stats().Leases)
	apply(t, s, levelEntry(9))
	require.EqualValues(t, 2, restored(t, s).Stats().Leases)
}
