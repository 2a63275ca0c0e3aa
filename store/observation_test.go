package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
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
			return items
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
	_, p := view(t, s, 0).Observe(&trivetpb.KeyRange{End: fmt.Append(nil, MaxCheckedKeys+1)})
	require.Equal(t, trivetpb.Code_TOO_LARGE, p.GetCode())
	largest, p := view(t, s, 0).Observe(&trivetpb.KeyRange{End: fmt.Append(nil, MaxCheckedKeys)})
	require.Nil(t, p)
	require.True(t, stillHolds(t, s, largest))
	require.GreaterOrEqual(t, s.Work(), uint64(MaxCheckedKeys))

	// A range that has grown since the read is not scanned to its end.
	largest.Unchanged.Count = 10
	require.False(t, stillHolds(t, s, largest))
	require.Less(t, s.Work(), uint64(100))
}

func TestChecksAndReplacedJobsNeedTheirLevel(t *testing.T) {
	s, replace := storeAt(t, levelChecks-1), enqueueOp("q", "", 0)
	replace.GetEnqueue().Unique, replace.GetEnqueue().Replace = []byte("u"), true
	check, _ := view(t, s, 0).Observe(&trivetpb.KeyRange{})
	for _, op := range []*trivetpb.Op{checkedOp(check), replace, deleteUniqueOp("u")} {
		for _, op := range []*trivetpb.Op{op, txnOp(op)} {
			require.Contains(t, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(op)).Detail, "upgraded")
		}
	}
}
