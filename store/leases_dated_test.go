package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func datedPut(key, value string, unixMS uint64) *trivetpb.Op {
	op := putOp(key, value)
	op.GetPut().ExpiresAtMs = unixMS
	return op
}

func touchFor(key string, ttlMS uint64) *trivetpb.Op {
	op := touchOp(key)
	op.GetTouch().TtlMs = ttlMS
	return op
}

// atUnix applies one entry of that time, and returns its last result.
func atUnix(t testing.TB, s *Store, unixMS uint64, ops ...*trivetpb.Op) *trivetpb.Result {
	entry := entryOf(0, ops...)
	entry.UnixMs = unixMS
	return apply(t, s, entry)[len(ops)-1]
}

// addBacklog adds enough keys, due at time 2, that deleting them takes the given number of entries.
func addBacklog(t testing.TB, s *Store, entries int) {
	var ops []*trivetpb.Op
	for i := range entries * datedPerEntry {
		ops = append(ops, datedPut(fmt.Sprint("backlog/", i), "", 2))
	}
	atUnix(t, s, 1, ops...)
}

func TestCommandsSeeExactlyTheKeysWhoseExpiryTimeHasNotPassed(t *testing.T) {
	longtest.Skip(t)
	for seed := range uint64(4) {
		r, s := rand.New(rand.NewPCG(seed, 0)), storeAt(t, levels.Dated)
		addBacklog(t, s, 20)
		twin, deadlines, now := restored(t, s), map[string]uint64{}, uint64(10)
		for range 40 {
			now += r.Uint64N(3)
			entry, checks := &trivetpb.Entry{UnixMs: now}, []func(*trivetpb.Result){}
			add := func(op *trivetpb.Op, check func(*trivetpb.Result)) {
				entry.Commands, checks = append(entry.Commands, opCommand(op)), append(checks, check)
			}
			for range 6 {
				key := fmt.Sprint("k", r.IntN(8))
				live, deadline := deadlines[key] > now, now-2+r.Uint64N(8)
				switch r.IntN(6) {
				case 0, 1:
					deadlines[key] = deadline
					add(datedPut(key, "1", deadline), func(got *trivetpb.Result) { require.Equal(t, !live, got.GetPut().Created) })
				case 2:
					add(txnOp(datedPut(key, "1", deadline), touchOp("missing")), func(got *trivetpb.Result) { require.NotNil(t, got.Problem) })
				case 3:
					add(ifOp(&trivetpb.Compare{Key: []byte(key), Target: trivetpb.Compare_VERSION}), func(got *trivetpb.Result) {
						require.Equal(t, !live, got.GetTxn().Succeeded)
					})
				case 4:
					if live {
						deadlines[key] = ledger.Never
					}
					add(touchFor(key, 5000), func(got *trivetpb.Result) { require.Equal(t, live, got.Problem == nil) })
				case 5:
					var count uint64
					for _, deadline := range deadlines {
						count += cast.Bit(deadline > now)
					}
					add(txnOp(rangeOp("k", "l")), func(got *trivetpb.Result) { require.Equal(t, count, got.GetTxn().Results[0].GetRange().Count) })
				}
			}
			for i, got := range apply(t, s, entry) {
				checks[i](got)
			}
			apply(t, twin, entry)
			require.Equal(t, s.Stats(), twin.Stats())
			if r.IntN(10) == 0 {
				twin = restored(t, s)
			}
		}
	}
}

func TestExpiryBacklogDefersRangesWithManyOverdueKeysButNotThoseWithFew(t *testing.T) {
	s := storeAt(t, levels.Dated)
	addBacklog(t, s, 5)
	later := []*trivetpb.Op{datedPut("later/overdue", "", 3)}
	for i := range 2 * datedPerRange {
		later = append(later, datedPut(fmt.Sprint("later/", i), "", 100))
	}
	atUnix(t, s, 1, later...)
	all := txnOp(rangeOp("backlog/", "backlog0"))
	require.Nil(t, atUnix(t, s, 1, all).Problem, "nothing is overdue")
	require.True(t, atUnix(t, s, 0, txnOp(getOp("backlog/1"))).Problem.IsDeferral(), "the time is unknown")
	require.Nil(t, atUnix(t, s, 0, putOp("other", "")).Problem)
	got := atUnix(t, s, 3, txnOp(rangeOp("later/", "later0")))
	require.Nil(t, got.Problem)
	require.EqualValues(t, 2*datedPerRange, got.GetTxn().Results[0].GetRange().Count)
	require.True(t, atUnix(t, s, 3, slices.Repeat([]*trivetpb.Op{all}, 100)...).Problem.IsDeferral(), "one entry does not delete the whole backlog")
	atUnix(t, s, 3, all)
	require.Zero(t, atUnix(t, s, 3, all).GetTxn().Results[0].GetRange().Count)
}

func TestExpiryBacklogOfIndexedDocumentsDoesNotStarveCommands(t *testing.T) {
	s := withIndexOptions(t)
	puts := []*trivetpb.Op{putOp("large", documentOf(8<<10))}
	for i := range datedPerEntry + 1 {
		puts = append(puts, datedPut(fmt.Sprint("a/", i), tagsUpTo(32), 2))
	}
	atUnix(t, s, 1, puts...)
	twin := restored(t, s)
	for s.MayBeOverdue(WallTime{MajorityMS: 2}) {
		patch := patchOp("large", `{"a":1}`)
		require.Nil(t, atUnix(t, s, 2, patch).Problem)
		atUnix(t, twin, 2, patch)
		require.Equal(t, s.Stats(), twin.Stats())
	}
}

// A read that has already checked for overdue keys may see the state after any later entry.
func TestKeyWrittenWithAPastExpiryTimeExpiresInTheSameLogEntry(t *testing.T) {
	s := storeAt(t, levels.Dated)
	addBacklog(t, s, 2)
	atUnix(t, s, 1, datedPut("k/first", "", 5), datedPut("k/undone", "", 11))
	first, _, _ := s.Get([]byte("k/first"))
	put := atUnix(t, s, 10, leasePut("k/attached", "", first.Lease), txnOp(datedPut("k/undone", "", 5), touchOp("missing")),
		datedPut("k/replaced", "", 5), putOp("k/replaced", ""), datedPut("k/past", "", 10))
	require.Empty(t, s.Overdue(WallTime{MajorityMS: 10}, rangeOp("k/", "k0")))
	require.EqualValues(t, 2, view(t, s, 0).Count(PrefixRange([]byte("k/"))))
	require.Contains(t, contents(view(t, s, put.Revision)), "k/past", "watchers see the put and the expiry")
	require.Equal(t, s.Stats(), restored(t, s).Stats())
}

func TestEntryWithAFarFutureUnixTimeDoesNotExpireLaterKeysEarly(t *testing.T) {
	s := storeAt(t, levels.Dated)
	atUnix(t, s, MaxUnixMS, putOp("a", ""))
	atUnix(t, s, 10, datedPut("k", "v", 20))
	require.NotNil(t, atUnix(t, s, 19, txnOp(getOp("k"))).GetTxn().Results[0].GetGet().Item)
}

func TestARestoreKeepsAbsoluteExpiryTimes(t *testing.T) {
	s := storeAt(t, levels.Dated)
	atUnix(t, s, 1, datedPut("early", "", 100), datedPut("late", "", 200))
	info, err := VerifySnapshot(snapshotOf(t, s))
	require.NoError(t, err)
	keys, jobs := info.Overdue(150)
	require.Equal(t, []uint64{1, 0}, []uint64{keys, jobs})

	other := storeAt(t, levels.Dated)
	restoreFile(t, other, 90_000, snapshotOf(t, s).Bytes())
	require.Equal(t, []string{"early"}, other.Overdue(WallTime{MajorityMS: 150}, rangeOp("", "")))
	atUnix(t, other, 199, deleteOp("none"))
	require.Equal(t, map[string]string{"late": ""}, contents(view(t, other, 0)))
}

func TestTouchReplacesATTL(t *testing.T) {
	s := storeAt(t, levels.Dated)
	revision := do(t, s, ttlPut("longer", "", 1000), ttlPut("other", "", 5000), ttlPut("shorter", "", 60_000)).Revision
	require.Equal(t, revision, do(t, s, touchFor("longer", 9000), touchFor("shorter", 2000)).Revision)
	require.NotNil(t, do(t, s, txnOp(touchFor("other", 1000), touchOp("missing"))).Problem)
	fine(t, s, 2000, expire())
	require.Equal(t, map[string]string{"longer": "", "other": ""}, contents(view(t, s, 0)))
	require.EqualValues(t, 9000, do(t, restored(t, s), touchOp("longer")).GetTouch().TtlMs)
}

func TestExpiresAtNeedsLevelDatedAndCannotBeRenewed(t *testing.T) {
	for _, op := range []*trivetpb.Op{datedPut("k", "", 5), txnOp(touchFor("k", 1000))} {
		require.Contains(t, refused(t, storeAt(t, levels.Dated-1), 0, trivetpb.Code_BAD_REQUEST, opCommand(op)).Detail, "only after all members are upgraded")
	}
	s := storeAt(t, levels.Dated)
	require.Equal(t, trivetpb.Code_NO_TTL, atUnix(t, s, 1, datedPut("k", "", 5), touchOp("k")).Problem.GetCode())
	item, _, _ := s.Get([]byte("k"))
	refused(t, s, 0, trivetpb.Code_NO_TTL, keepAlive(item.Lease))
}

func BenchmarkBacklog(b *testing.B) {
	s := storeAt(b, levels.Dated)
	addBacklog(b, s, b.N/datedPerEntry+1)
	b.ResetTimer()
	for s.MayBeOverdue(WallTime{MajorityMS: 2}) {
		apply(b, s, &trivetpb.Entry{UnixMs: 2, Commands: []*trivetpb.Command{expire()}})
	}
}
