package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func checkedOp(check *trivetpb.Compare) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{If: []*trivetpb.Compare{trivetpb.ParseCheck(check.Check())}}}}
}

// stillHolds evaluates a check both in a command and in a View, which must agree.
func stillHolds(t *testing.T, s *Store, check *trivetpb.Compare) bool {
	holds := fine(t, s, 0, opCommand(checkedOp(check))).GetTxn().Succeeded
	require.Equal(t, holds, view(t, s, 0).DoInSteps(checkedOp(check), nil).GetTxn().GetSucceeded())
	return holds
}

func randomCheckedQuery(r *rand.Rand) IndexQuery {
	q := IndexQuery{Check: true, NoCount: r.IntN(4) > 0, Reverse: r.IntN(2) == 0, Limit: 1 + r.IntN(6)}
	switch r.IntN(3) {
	case 0:
		q.Equal = [][]byte{fmt.Append(nil, r.IntN(3))}
	case 1:
		q.In = [][]byte{fmt.Append(nil, r.IntN(3)), fmt.Append(nil, r.IntN(3))}
	}
	if r.IntN(2) == 0 {
		q.Start, q.End = fmt.Append(nil, r.IntN(2)), fmt.Append(nil, 1+r.IntN(4))
	}
	return q
}

// The model repeats the query. The page's check must hold exactly if what the caller has learned from the page is
// still true: its items, those that the offset skipped, whether more can follow, and all matches if they were counted.
func TestTheCheckOfAQueryHoldsExactlyWhileItsPageIsUnchanged(t *testing.T) {
	r, s := rand.New(rand.NewPCG(12, 1)), storeAt(t, Level)
	s.eagerWork = 0 // deleted documents keep their entries
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/author", "/rank")))
	write := func() {
		if key := fmt.Sprint("a/", r.IntN(30)); r.IntN(3) == 0 {
			do(t, s, deleteOp(key))
		} else {
			do(t, s, putOp(key, fmt.Sprintf(`{"author":%d,"rank":%d}`, r.IntN(3), r.IntN(4))))
		}
	}
	outcomes := map[bool]int{}
	for round := range longtest.Size(500, 3000) {
		q := randomCheckedQuery(r)
		if first, _ := view(t, s, 0).Query("i", q); r.IntN(2) == 0 {
			q.After = first.Next
		} else {
			q.Offset = uint64(r.IntN(3))
		}
		page, p := view(t, s, 0).Query("i", q)
		require.Nil(t, p)
		learned := func() (items []string) {
			whole := q
			if whole.Offset, whole.Limit = 0, int(q.Offset)+q.Limit; !q.NoCount {
				whole.After = nil
			}
			if page.Next == nil || !q.NoCount {
				whole.Limit = 0
			}
			again, _ := view(t, s, 0).Query("i", whole)
			for _, it := range again.Items {
				items = append(items, fmt.Sprint(it.Key, "@", it.ModRevision))
			}
			return append(items, fmt.Sprint(again.Next != nil))
		}
		before := learned()
		for range 1 + r.IntN(3) {
			write()
		}
		if round%100 == 99 {
			s = restored(t, s)
			s.eagerWork = 0
		}
		holds := stillHolds(t, s, page.Check)
		require.Equal(t, slices.Equal(before, learned()), holds, "%+v", q)
		outcomes[holds]++
	}
	require.Greater(t, min(outcomes[true], outcomes[false]), 50)
}

func TestTheCheckOfAQueryFailsForAnotherIndexOrRange(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/author")))
	page, _ := view(t, s, 0).Query("i", IndexQuery{Check: true})
	require.True(t, stillHolds(t, s, page.Check))

	// Otherwise a token could examine an index by naming a range that it may read.
	elsewhere := trivetpb.ParseCheck(page.Check.Check())
	elsewhere.Range = PrefixRange([]byte("public/"))
	require.False(t, stillHolds(t, s, elsewhere))

	fine(t, s, 0, dropIndex("i"))
	require.False(t, stillHolds(t, s, page.Check))
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/rank")))
	require.False(t, stillHolds(t, s, page.Check))
}

func TestChecksAreLimitedInSizeAndChargedAsWork(t *testing.T) {
	longtest.Skip(t)
	s := storeAt(t, Level)
	for i := 0; i <= MaxCheckedKeys; i += 1000 {
		ops := make([]*trivetpb.Op, 1000)
		for j := range ops {
			ops[j] = putOp(fmt.Sprintf("%06d", i+j), "")
		}
		do(t, s, txnOp(ops...))
	}
	_, p := view(t, s, 0).Observe(&trivetpb.KeyRange{End: fmt.Append(nil, MaxCheckedKeys+1)}, nil)
	require.Equal(t, trivetpb.Code_TOO_LARGE, p.GetCode())
	largest, p := view(t, s, 0).Observe(&trivetpb.KeyRange{End: fmt.Append(nil, MaxCheckedKeys)}, nil)
	require.Nil(t, p)
	require.True(t, stillHolds(t, s, largest))
	require.GreaterOrEqual(t, s.Work(), uint64(MaxCheckedKeys))

	// A range that has grown since the read is not scanned to its end.
	largest.Unchanged.Count = 10
	require.False(t, stillHolds(t, s, largest))
	require.Less(t, s.Work(), uint64(100+rankWalk))
}

func TestChecksAndReplacedJobsNeedTheirLevel(t *testing.T) {
	s, replace := storeAt(t, levels.Checks-1), enqueueOp("q", "", 0)
	replace.GetEnqueue().Unique, replace.GetEnqueue().Replace = []byte("u"), true
	check, _ := view(t, s, 0).Observe(&trivetpb.KeyRange{}, nil)
	for _, op := range []*trivetpb.Op{checkedOp(check), replace, deleteUniqueOp("u")} {
		for _, op := range []*trivetpb.Op{op, txnOp(op)} {
			require.Contains(t, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(op)).Detail, "upgraded")
		}
	}
}

// fillAndDelete stores and deletes n documents with a prefix.
func fillAndDelete(t *testing.T, s *Store, prefix string, n int) {
	for first := 0; first < n; first += 1000 {
		var ops []*trivetpb.Op
		for i := first; i < min(first+1000, n); i++ {
			ops = append(ops, putOp(fmt.Sprint(prefix, i), `{"author":1}`))
		}
		do(t, s, txnOp(ops...))
	}
	do(t, s, &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: PrefixRange([]byte(prefix))}}})
}

func TestTheCheckOfAListingDoesNotPayForDeletedKeys(t *testing.T) {
	s, page, rest := storeAt(t, Level), PrefixRange([]byte("a/")), PrefixRange([]byte("b/"))
	do(t, s, txnOp(putOp("a/2", ""), putOp("a/4", ""), putOp("b/2", "")))
	check, _ := view(t, s, 0).Observe(page, rest)
	require.True(t, stillHolds(t, s, check))
	work := s.Work()
	for i, prefix := range []string{"a/1/", "a/3/", "a/5/", "b/1/", "b/3/"} {
		fillAndDelete(t, s, prefix, rankWalk-1+i*i*i*30)
		require.True(t, stillHolds(t, s, check))
		require.Equal(t, work, s.Work())
	}
	for _, key := range []string{"a/1/5", "a/3/7", "a/5/9", "a/6"} {
		do(t, s, putOp(key, ""))
		require.False(t, stillHolds(t, s, check), key)
		do(t, s, deleteOp(key))
	}
	do(t, s, deleteOp("b/2"))
	require.False(t, stillHolds(t, s, check))
	do(t, s, putOp("b/3/999", ""))
	require.True(t, stillHolds(t, s, check))
}

func TestTheCheckOfAQueryWaitsForTheRemovalOfManyStaleEntries(t *testing.T) {
	longtest.Skip(t)
	s := storeAt(t, Level)
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/author")))
	page, _ := view(t, s, 0).Query("i", IndexQuery{Check: true})
	fillAndDelete(t, s, "a/", 3*maxStaleChecked)
	require.Equal(t, trivetpb.NewDeferral().Detail, at(t, s, 0, opCommand(checkedOp(page.Check))).Problem.GetDetail())
	require.Less(t, s.Work(), uint64(5*maxStaleChecked))
	for s.state.hasSteps() {
		fine(t, s, 0, expire())
	}
	require.True(t, stillHolds(t, s, page.Check))
}

func TestACheckCoversValues(t *testing.T) {
	free, taken := storeAt(t, Level), storeAt(t, Level)
	do(t, free, putOp("seat", "free"))
	do(t, taken, putOp("seat", "gone"))
	check, _ := view(t, free, 0).Observe(&trivetpb.KeyRange{}, nil)
	require.True(t, stillHolds(t, restored(t, free), check))
	require.False(t, stillHolds(t, taken, check))
}

func TestACheckOfAnEarlierLevelFailsUnlessItsPageIsEmpty(t *testing.T) {
	s := storeAt(t, levels.WholeChecks-1)
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/author")))
	do(t, s, txnOp(putOp("a/1", `{"author":1}`), putOp("a/2", `{"author":1}`)))
	checks := func() []*trivetpb.Compare {
		page, _ := view(t, s, 0).Query("i", IndexQuery{Check: true, NoCount: true, Limit: 1})
		listed, _ := view(t, s, 0).Observe(&trivetpb.KeyRange{End: []byte("a/2")}, &trivetpb.KeyRange{Start: []byte("a/2")})
		return []*trivetpb.Compare{page.Check, listed}
	}
	old := checks()
	empty, _ := view(t, s, 0).Observe(PrefixRange([]byte("b/")), nil)
	for _, check := range old {
		require.True(t, stillHolds(t, s, check))
	}
	apply(t, s, levelEntry(levels.WholeChecks))
	require.True(t, stillHolds(t, s, empty))
	for i, check := range checks() {
		require.True(t, stillHolds(t, s, check))
		require.False(t, stillHolds(t, s, old[i]))
	}
}
