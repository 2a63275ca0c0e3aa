package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func quotaWithIndexes(prefix string, limit uint64, indexes bool) *trivetpb.Command {
	c := quotaCommand(prefix, limit)
	c.GetQuotaSet().Indexes = &indexes
	return c
}

func finishBackground(t testing.TB, s *Store) {
	for s.state.hasSteps() {
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
	}
}

func TestLargeDeletesLeaveIndexEntryRemovalToLaterExpireCommands(t *testing.T) {
	longtest.Skip(t)
	const documents, tags = 9000, 64 // more entries than a range delete could remove below levels.Meter
	s, lease := taggedStore(t, documents, tags)
	file := snapshotOf(t, s)
	for name, c := range map[string]*trivetpb.Command{"range": opCommand(deleteRangeOp("d/", "d0")), "revocation": revoke(lease), "expiry": expire()} {
		require.NoError(t, s.Restore(bytes.NewReader(file.Bytes())))
		revision := s.Revision()
		require.Nil(t, apply(t, s, &trivetpb.Entry{ClockMs: 1000, Commands: []*trivetpb.Command{c}})[0].Problem, name)
		require.Equal(t, []uint64{0, revision + 1}, []uint64{s.Stats().Keys, s.Revision()}, name)
		require.Less(t, s.Work(), uint64(EntryWork), name)
		require.Positive(t, s.state.indexes.stale.Len(), name)
	}
	for deadline, _ := s.NextDeadline(); deadline == 0; deadline, _ = s.NextDeadline() {
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
		require.Less(t, s.Work(), uint64(EntryWork))
	}
	require.Zero(t, s.Stats().Bytes)
}

// A store that leaves every deleted document stale must be indistinguishable from one that leaves none.
func TestIndexEntriesOfDeletedKeysAreInvisible(t *testing.T) {
	longtest.Skip(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { compareWithEager(t, rand.New(rand.NewPCG(seed, 95))) })
	}
}

func compareWithEager(t *testing.T, r *rand.Rand) {
	eager, lazy := storeAt(t, Level), storeAt(t, Level)
	eager.eagerWork, lazy.eagerWork = ledger.Never, 0
	key := func() string { return fmt.Sprintf("a/%02d", r.IntN(30)) }
	put := func() *trivetpb.Op {
		padding := oneOf(r, 0, 0, reparsedBytes)
		return putOp(key(), fmt.Sprintf(`{"n":%d,"tags":[%d,%d],"pad":"%0*d"}`, r.IntN(60), r.IntN(3), r.IntN(3), padding, 0))
	}
	deferrals, staleQueries := 0, 0
	both := func(c *trivetpb.Command) {
		entry := func() *trivetpb.Entry { return &trivetpb.Entry{Commands: []*trivetpb.Command{proto.CloneOf(c)}} }
		want, got := apply(t, eager, entry())[0], apply(t, lazy, entry())[0]
		for ; got.Problem.IsDeferral(); got = apply(t, lazy, entry())[0] {
			deferrals++
			fine(t, lazy, 0, expireWith(1))
		}
		require.True(t, proto.Equal(want, got), "%v: %v, with stale entries %v", c, want, got)
	}
	unique := decimalIndex("n", true, "/n")
	both(createIndex(unique))
	both(createIndex(decimalIndex("tags", false, "/tags")))
	both(quotaWithIndexes("a/1", 2500, true))
	for step := range 400 {
		switch n := r.IntN(40); {
		case n < 3:
			both(opCommand(deleteRangeOp(key(), key()+"z")))
		case n < 6:
			both(opCommand(deleteOp(key())))
		case n < 8:
			both(opCommand(txnOp(put(), deleteRangeOp("a/1", "a/15"), patchOp(key(), "{}")))) // it often fails
		case n < 10:
			both(compactTo(eager.Revision()))
			runtime.GC()
		case n < 12:
			fine(t, lazy, 0, expireWith(1))
		case n == 12:
			require.NoError(t, lazy.Restore(snapshotOf(t, lazy)))
		case n == 13:
			both(oneOf(r, dropIndex("n"), createIndex(unique)))
			for lazy.Building() {
				fine(t, lazy, 0, expireWith(1))
			}
		default:
			both(opCommand(put()))
		}
		requireDerivedSound(t, lazy.state)
		staleQueries += min(lazy.state.indexes.stale.Len(), 1)
		requireSameQueries(t, r, eager, lazy, step)
	}
	require.Greater(t, staleQueries, 100)
	t.Log("deferrals:", deferrals)
	finishBackground(t, lazy)
	require.Equal(t, eager.Stats().Hash, lazy.Stats().Hash)
}

func requireSameQueries(t *testing.T, r *rand.Rand, eager, lazy *Store, step int) {
	want, _ := eager.View(0)
	defer want.Close()
	got, _ := lazy.View(0)
	defer got.Close()
	number := func(n int) []byte { return strconv.AppendInt(nil, int64(r.IntN(n)), 10) }
	for name, q := range map[string]IndexQuery{
		"n":    oneOf(r, IndexQuery{}, IndexQuery{Start: number(30)}, IndexQuery{In: [][]byte{number(60), number(60), number(60)}}),
		"tags": {Equal: [][]byte{number(3)}},
	} {
		q.Reverse, q.Limit, q.Offset = r.IntN(2) == 0, 1+r.IntN(8), r.Uint64N(3)
		for {
			page, p := want.Query(name, q)
			same, sameProblem := got.Query(name, q)
			require.Equal(t, p.GetCode(), sameProblem.GetCode())
			require.Equal(t, fmt.Sprint(page), fmt.Sprint(same), "step %d: %s %+v", step, name, q)
			if q.After, q.Offset = page.Next, 0; q.After == nil {
				break
			}
		}
		report, _ := want.ReportIndex(context.Background(), name, 1)
		same, _ := got.ReportIndex(context.Background(), name, 1)
		require.Equal(t, report, same)
	}
}

// Earlier releases freed the quota of deleted documents and their entries at once, so stale entries must not
// fail a write.
func TestIndexEntriesOfDeletedKeysCauseNoQuotaError(t *testing.T) {
	for name, limit := range map[string]func(s *Store){
		"store":  func(s *Store) { setQuota(t, s, s.Stats().Bytes) },
		"prefix": func(s *Store) { fine(t, s, 0, quotaWithIndexes("d/", s.Stats().Bytes, true)) },
	} {
		for _, together := range []bool{true, false} {
			s, _ := taggedStore(t, 100, 20)
			s.eagerWork = 0
			limit(s)
			remove, add := deleteRangeOp("d/0", "d/1"), putOp("d/large", documentOf(int(s.Stats().Bytes)-1000))
			if together {
				fine(t, s, 0, opCommand(txnOp(remove, add)))
				continue
			}
			fine(t, s, 0, opCommand(remove))
			require.True(t, do(t, s, add).Problem.IsDeferral(), name)
			finishBackground(t, s)
			fine(t, s, 0, opCommand(add))
		}
	}
}

func TestAPrefixQuotaCanCountIndexEntries(t *testing.T) {
	s, _ := taggedStore(t, 3000, 20)
	quota := func(s *Store) PrefixQuota { return s.state.limits.quotas[0] }
	full := s.Stats().Bytes
	fineFast(t, s, quotaWithIndexes("d/", full, false))
	keysAlone := quota(s).UsedBytes
	require.Less(t, keysAlone, full/2)

	fineFast(t, s, quotaWithIndexes("d/", full, true))
	require.True(t, quota(s).Counting())
	do(t, s, deleteOp(documentKey(0)), deleteOp(documentKey(2999)))
	s = restored(t, s)
	finishBackground(t, s)
	require.Equal(t, s.Stats().Bytes, quota(s).UsedBytes)

	fineFast(t, s, quotaCommand("d/", s.Stats().Bytes))
	require.True(t, quota(s).Indexes, "a new limit keeps the setting")
	short := strings.Replace(taggedDocument(1, 20), `"a":"1"`, `"a":""`, 1)
	p := do(t, s, putOp(documentKey(1), strings.Replace(short, `"0-1"`, `"0-11"`, 1))).Problem
	require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.GetCode(), "the document is as large as before, but an entry is larger")
	require.Nil(t, do(t, s, putOp("other", "team")).Problem)

	backup := storeAt(t, Level)
	apply(t, backup, &trivetpb.Entry{Commands: uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)})
	for _, s := range []*Store{s, backup} {
		require.Equal(t, quota(s).LimitBytes, quota(s).UsedBytes)
		fineFast(t, s, dropIndex("tags"))
		require.Equal(t, s.Stats().Bytes-uint64(len("otherteam")+itemOverheadBytes), quota(s).UsedBytes)
		restored(t, s)
	}
	refused(t, storeAt(t, levels.Meter-1), 0, trivetpb.Code_BAD_REQUEST, quotaWithIndexes("d/", 1, true))
}

func TestQuotaCheckAfterARangeDeleteDoesBoundedIndexCleanup(t *testing.T) {
	longtest.Skip(t)
	const documents, tags = 2000, 64
	s, _ := taggedStore(t, documents, tags)
	file, keysAlone := snapshotOf(t, s), s.state.totals.bytes
	for name, c := range map[string]struct {
		quota *trivetpb.Command
		put   *trivetpb.Op
		code  trivetpb.Code
	}{
		"of another prefix":   {quotaWithIndexes("full/", 1, true), putOp("full/key", ""), trivetpb.Code_QUOTA_EXCEEDED},
		"without entries":     {quotaWithIndexes("d/", 1, false), putOp("d/large", documentOf(int(keysAlone)+10_000)), trivetpb.Code_QUOTA_EXCEEDED},
		"that needs some few": {quotaWithIndexes("d/", 1, true), putOp("d/large", documentOf(int(keysAlone)+10_000)), trivetpb.Code_OK},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, s.Restore(bytes.NewReader(file.Bytes())))
			s.eagerWork = 0
			fineFast(t, s, c.quota)
			finishBackground(t, s)
			require.Equal(t, c.code, do(t, s, txnOp(deleteRangeOp("d/0", "d/1"), c.put)).Problem.GetCode())
			require.Less(t, s.Work(), uint64(2*EntryWork))
			requireDerivedSound(t, s.state)
		})
	}
}

func TestSmallUniqueIndexCreatedAfterALargeDeleteIsEnforcedAtOnce(t *testing.T) {
	for kept, small := range map[int]bool{1: true, buildStepKeys + 1: false} {
		s, _ := taggedStore(t, kept+2000, 10)
		require.Nil(t, do(t, s, deleteRangeOp(documentKey(kept), "d0")).Problem)
		create := func() *trivetpb.Problem {
			return apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("a", "d/", true, "/a"))}})[0].Problem
		}
		p := create()
		for tries := 0; p.IsDeferral(); p, tries = create(), tries+1 {
			require.True(t, small, "a large index does not wait")
			require.Less(t, tries, 10, "each attempt makes progress")
			require.Less(t, s.Work(), uint64(EntryWork))
			s = restored(t, s)
		}
		require.Nil(t, p)
		require.Equal(t, !small, s.Building())
		if small {
			require.Equal(t, trivetpb.Code_NOT_UNIQUE, do(t, s, putOp("d/twin", `{"a":"0"}`)).Problem.GetReason())
		}
	}
}
