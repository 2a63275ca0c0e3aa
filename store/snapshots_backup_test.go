package store

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// readCounter counts the bytes that are read.
type readCounter struct {
	r     io.Reader
	bytes int
}

func (c *readCounter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.bytes += n
	return n, err
}

// largeBackup returns a file with a hundred keys whose values cannot be compressed: ten megabytes,
// one of them for a key that ends with a lock.
func largeBackup(t *testing.T) []byte {
	random := rand.NewChaCha8([32]byte{7})
	src := New()
	lease := fine(t, src, 1, acquire("lock", "", 60_000, 0)).GetLock().Holder.Lease
	for i := range 100 {
		value := make([]byte, 100_000)
		_, _ = random.Read(value)
		op := putOp(fmt.Sprintf("key%02d", i), string(value))
		if i < 10 {
			op.GetPut().Lease = lease
		}
		apply(t, src, entryOf(1, op))
	}
	return snapshotOf(t, src).Bytes()
}

func quotaEntry(level, quota uint64) *trivetpb.Entry {
	return settingsEntry(&trivetpb.Settings{Level: level, QuotaBytes: quota})
}

// A file larger than the quota is read only up to the first key beyond it, both by CheckBackup and at the
// commit.
func TestOversizedBackupIsReadOnlyUpToQuota(t *testing.T) {
	const quota = 1 << 20
	file := largeBackup(t)
	s := NewOfLevel(Level)
	apply(t, s, quotaEntry(levels.Bounded, quota))
	// The keys of the lock do not count, because they are not restored.
	lower, upper := 20*100_000, 20*100_000+1<<20

	c := &readCounter{r: bytes.NewReader(file)}
	_, err := s.CheckBackup(c, 0)
	require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, problemOf(t, err).Code)
	require.True(t, c.bytes > lower && c.bytes < upper, "%d bytes were read", c.bytes)

	c = &readCounter{r: bytes.NewReader(file)}
	_, err = readBackup(c, 1, levels.Bounded, quota)
	require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, problemOf(t, err).Code)
	require.True(t, c.bytes > lower && c.bytes < upper, "%d bytes were read", c.bytes)

	fine(t, s, 1, chunksOf(5, file)...)
	p := refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, restoreCommit(5, uint64(len(file))))
	require.Contains(t, p.Detail, "more than the store's quota, 1048576 bytes: raise the quota")

	// The quota is raised in the same entry as the commit, so the state was prepared for the old
	// one.
	fine(t, s, 1, chunksOf(6, file)...)
	raised := quotaEntry(levels.Bounded, 9_100_000)
	raised.Commands = append(raised.Commands, restoreCommit(6, uint64(len(file))))
	require.Nil(t, apply(t, s, raised)[1].Problem)
	require.EqualValues(t, 90, s.Stats().Keys)
}

func chunksOf(upload uint64, file []byte) (chunks []*trivetpb.Command) {
	for at := 0; at < len(file); at += 1 << 20 {
		chunks = append(chunks, restoreChunk(upload, uint64(at), file[at:min(at+1<<20, len(file))]))
	}
	return chunks
}

// The first releases read the whole file, and report its size or any corruption after the quota is reached.
// This release does the same at their levels, without building the state.
func TestOversizedBackupIsReadToTheEndBelowFeatureLevel2(t *testing.T) {
	file := largeBackup(t)
	st, err := readBackup(bytes.NewReader(file), 1, 1, 1<<20)
	require.NoError(t, err)
	require.Zero(t, st.keys.tree.Len())
	require.Zero(t, st.keys.table.Len())
	s := NewOfLevel(Level)
	apply(t, s, quotaEntry(1, 1<<20))
	fine(t, s, 1, chunksOf(5, file)...)
	p := refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, restoreCommit(5, uint64(len(file))))
	require.Equal(t, fmt.Sprintf("the file holds %d bytes, and the store's quota is 1048576", 90*(100_000+5+itemOverheadBytes)), p.Detail)
	file[len(file)-1] ^= 1
	fine(t, s, 1, chunksOf(6, file)...)
	refused(t, s, 1, trivetpb.Code_BAD_REQUEST, restoreCommit(6, uint64(len(file))))
}

// Without a quota, CheckBackup is limited by the process's memory.
func TestCheckBackupRefusesABackupThatExceedsTheMemoryLimit(t *testing.T) {
	file := largeBackup(t)
	_, err := New().CheckBackup(bytes.NewReader(file), 5<<20)
	require.Contains(t, problemOf(t, err).Detail, "5242880 bytes of memory")
	info, err := New().CheckBackup(bytes.NewReader(file), 10<<20)
	require.NoError(t, err)
	require.EqualValues(t, 100, info.Keys)
}

// A file whose level the cluster has not reached yet is refused before the commit, which would
// refuse it too.
func TestCheckBackupRejectsABackupOfAHigherFeatureLevel(t *testing.T) {
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(Level))
	file := snapshotOf(t, s).Bytes()
	_, err := s.CheckBackup(bytes.NewReader(file), 0)
	require.NoError(t, err)
	_, err = New().CheckBackup(bytes.NewReader(file), 0)
	require.Equal(t, trivetpb.Code_BAD_REQUEST, problemOf(t, err).Code)
}

// Verification must not retain the records that a small file can hold in huge numbers.
func TestSnapshotVerificationRetainsNoCachedResultsOrLocks(t *testing.T) {
	s := fullStore(t)
	for i := range 50 {
		fine(t, s, 6000, acquire(strings.Repeat("n", i+1), "owner", 60_000, 0))
	}
	for _, keep := range []keepMode{keepLeases, keepBackup} {
		in, err := openSnapshot(snapshotOf(t, s), Level)
		require.NoError(t, err)
		in.keep = keep
		require.NoError(t, in.readAll(func(*keyindex.Chain, *keyindex.Version) {}))
		in.close()
		require.Zero(t, in.rest.leases.locks.Len()+in.rest.leases.waiters.Len())
		btrees.Of(in.rest.leases.byID.Map).Scan(func(_ uint64, l lease) bool {
			require.LessOrEqual(t, len(l.lock), 8)
			require.True(t, keep == keepBackup || l.run.keys.Len() == 0)
			return true
		})
		for record := range in.rest.sessions.Freeze().Records {
			require.Zero(t, record.GetAnswer().GetSession(), "a session has kept a result")
		}
		require.Nil(t, in.rest.snapshots.upload.chunks)
		answers, _ := in.rest.sessions.Results()
		require.Equal(t, s.Stats().Answers, answers)
	}
}

// A backup may claim to have the greatest possible revision. From levels.Bounded on it is refused.
// Below that level it is restored, and the snapshots of that state can be read.
func TestBackupWithHugeRevisionIsRejected(t *testing.T) {
	fileAt := func(revision, token uint64) []byte {
		src := New()
		src.state.revision, src.state.keys.compactRevision, src.state.nextToken = revision, revision, token
		return snapshotOf(t, src).Bytes()
	}
	for _, file := range [][]byte{fileAt(maxBackupRevision+1, 1), fileAt(2, maxBackupRevision+1), fileAt(math.MaxInt64, math.MaxInt64)} {
		_, err := New().CheckBackup(bytes.NewReader(file), 0)
		require.ErrorIs(t, err, ErrSnapshotCorrupt)
		s := NewOfLevel(Level)
		apply(t, s, levelEntry(1))
		fine(t, s, 1, restoreChunk(5, 0, file), restoreCommit(5, uint64(len(file))))
		fine(t, s, 1, opCommand(putOp("k", "v")))
		restored(t, s)

		s = NewOfLevel(Level)
		apply(t, s, levelEntry(levels.Bounded))
		fine(t, s, 1, restoreChunk(5, 0, file))
		refused(t, s, 1, trivetpb.Code_BAD_REQUEST, restoreCommit(5, uint64(len(file))))
	}
	_, err := New().CheckBackup(bytes.NewReader(fileAt(maxBackupRevision, maxBackupRevision)), 0)
	require.NoError(t, err)
}

func restoreFile(t *testing.T, s *Store, clockMS uint64, file []byte) {
	t.Helper()
	_, err := s.CheckBackup(bytes.NewReader(file), 0)
	require.NoError(t, err)
	fine(t, s, clockMS, chunksOf(5, file)...)
	require.EqualValues(t, len(file), s.UploadBytes())
	fine(t, s, clockMS, restoreCommit(5, uint64(len(file))))
}

func TestAStoreRestoredOverItsQuotaServesReadsAndDeletes(t *testing.T) {
	from, s := storeAt(t, levels.Data), New()
	do(t, from, putOp("a", documentOf(2000)), putOp("b", documentOf(2000)))
	apply(t, s, quotaEntry(levels.Restore, 1000))
	restoreFile(t, s, 1, snapshotOf(t, from).Bytes())
	require.Equal(t, contents(view(t, from, 0)), contents(view(t, s, 0)))
	refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, opCommand(putOp("c", "")))
	fine(t, s, 1, opCommand(deleteOp("a")), opCommand(deleteOp("b")), opCommand(putOp("c", "")))
}

func TestBackupUploadMayExceedFourGiB(t *testing.T) {
	s := storeAt(t, levels.Restore)
	s.state.snapshots.upload = &upload{id: 1, size: maxUploadBytes, deadlineMS: ledger.Never}
	require.Nil(t, apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{restoreChunk(1, maxUploadBytes, []byte("x"))}})[0].Problem)
}

func TestRestoreKeepsTheRemainingTimeOfJobDelaysAndKeyTTLs(t *testing.T) {
	const ttl, saved = 60_000, 50_000
	from, token, overdue := storeAt(t, levels.Data), putOp("token", ""), putOp("overdue", "")
	token.GetPut().TtlMs, overdue.GetPut().TtlMs = ttl, 1000
	grant := &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: &trivetpb.LeaseGrant{TtlMs: ttl}}}
	fine(t, from, 1000, opCommand(token), opCommand(overdue), opCommand(enqueueOp("q", "", ttl)), grant)
	fine(t, from, 1000+saved, opCommand(putOp("k", "")))
	for _, restoredAt := range []uint64{10, 1 << 30} {
		for level, left := range map[uint64]uint64{levels.Restore - 1: ttl, levels.Restore: ttl - saved} {
			s := storeAt(t, level)
			restoreFile(t, s, restoredAt, snapshotOf(t, from).Bytes())
			leasesAfter := func(ms uint64) uint64 {
				fine(t, s, restoredAt+ms, &trivetpb.Command{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}})
				return s.Stats().Leases
			}
			require.EqualValues(t, 3, leasesAfter(left-1))
			require.Equal(t, cast.Bit(left < ttl), leasesAfter(left), "a granted lease restarts, so that its holder can reconnect")
			require.Len(t, receiveJobs(t, s, 1, 0).Jobs, 1)
		}
	}
}
