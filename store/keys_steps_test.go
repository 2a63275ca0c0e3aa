package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// TestStoreMatchesTheModelUnderRandomOperations also covers repeated writes, with leases, eviction and snapshots.

func requireOp(key string) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Require{Require: &trivetpb.RequireOp{Key: []byte(key)}}}
}

func randomStep(r *rand.Rand) *trivetpb.Op {
	key := fmt.Sprint("u/", r.IntN(3))
	fields := fmt.Sprintf(`{"name":"%c","pad":%q}`, 'a'+r.IntN(4), strings.Repeat("x", []int{0, 0, 300, 2000}[r.IntN(4)]))
	switch r.IntN(9) {
	case 0, 1:
		return putOp(key, fields)
	case 2:
		insert := putOp(key, fields)
		insert.GetPut().Precondition = &trivetpb.Precondition{Kind: trivetpb.Precondition_ABSENT}
		return insert
	case 3:
		return deleteOp(key)
	case 4:
		return patchOp(key, fields)
	case 5:
		return patchOp(key, "", &trivetpb.Increment{Field: "/n", Delta: int64(r.IntN(5) - 2), Min: new(int64(0))})
	case 6:
		add := addOp("u-count", int64(r.IntN(5)-2))
		add.GetAdd().Min, add.GetAdd().Max = new(int64(0)), new(int64(3))
		return add
	case 7:
		return requireOp(key)
	}
	return getOp(key)
}

func contentsOf(t *testing.T, s *Store) map[string]string {
	v := view(t, s, 0)
	defer v.Close()
	return contents(v)
}

// finalWrites applies steps one at a time to a store without limits. It returns their results, up to the first that
// fails, and a transaction that writes each key's final value.
func finalWrites(t *testing.T, before map[string]string, steps []*trivetpb.Op) (results []*trivetpb.Result, final *trivetpb.Op) {
	s := storeAt(t, Level)
	for key, value := range before {
		do(t, s, putOp(key, value))
	}
	last := map[string]int{}
	for i, step := range steps {
		results = append(results, proto.CloneOf(do(t, s, step)))
		if results[i].Problem != nil {
			return results, nil
		}
		if _, again := last[string(step.Key())]; !ReadOnly(step) && !(again && onlyDeletes(steps, step.Key())) {
			last[string(step.Key())] = i
		}
	}
	after := contentsOf(t, s)
	final = txnOp()
	for _, key := range slices.SortedFunc(maps.Keys(last), func(a, b string) int { return last[a] - last[b] }) {
		write := deleteOp(key)
		if value, ok := after[key]; ok {
			write = putOp(key, value)
		}
		final.GetTxn().Then = append(final.GetTxn().Then, write)
	}
	return results, final
}

func onlyDeletes(steps []*trivetpb.Op, key []byte) bool {
	return !slices.ContainsFunc(steps, func(op *trivetpb.Op) bool {
		return string(op.Key()) == string(key) && !ReadOnly(op) && op.GetDelete() == nil
	})
}

func TestWatchesIndexesAndQuotasSeeOnlyTheFinalValueOfRepeatedWrites(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	stepped, once := storeAt(t, Level), storeAt(t, Level)
	var watchers []*Watcher
	for _, s := range []*Store{stepped, once} {
		fine(t, s, 0, createIndex(indexSpec("name", "u/", true, "/name")))
		require.Nil(t, applyQuota(t, s, "u/", 3000))
		finishBackground(t, s)
		watchers = append(watchers, mustWatch(t, s, PrefixRange(nil), 0))
	}
	outcomes := map[trivetpb.Code]int{}
	for range longtest.Size(1500, 15_000) {
		steps := make([]*trivetpb.Op, 2+r.IntN(4))
		for i := range steps {
			steps[i] = randomStep(r)
		}
		alone, final := finalWrites(t, contentsOf(t, once), steps)
		want := alone[len(alone)-1]
		if final != nil {
			want = do(t, once, final)
		}
		got := do(t, stepped, txnOp(steps...))
		require.Equal(t, want.Problem.Cause(), got.Problem.Cause(), "%v: %v", steps, got.Problem)
		outcomes[got.Problem.Cause()]++
		if final == nil {
			require.Equal(t, fmt.Sprintf("then[%d]", len(alone)-1), got.Problem.Operation)
			require.Equal(t, steps[len(alone)-1].Key(), got.Problem.Key)
		}
		for i, result := range got.GetTxn().GetResults() {
			require.Equal(t, alone[i].GetAdd().GetValue(), result.GetAdd().GetValue())
			require.Equal(t, alone[i].GetPatch().GetSums(), result.GetPatch().GetSums())
			require.Equal(t, alone[i].GetDelete().GetDeleted(), result.GetDelete().GetDeleted())
			require.Equal(t, alone[i].GetGet().GetItem().GetValue(), result.GetGet().GetItem().GetValue())
		}
		require.Equal(t, drain(t, watchers[1]), drain(t, watchers[0]), "%v", steps)
		require.Equal(t, contentsOf(t, once), contentsOf(t, stepped))
		requireDerivedSound(t, stepped.state)
	}
	for _, code := range []trivetpb.Code{
		trivetpb.Code_OK, trivetpb.Code_NOT_UNIQUE, trivetpb.Code_QUOTA_EXCEEDED, trivetpb.Code_OUT_OF_BOUNDS, trivetpb.Code_KEY_NOT_FOUND, trivetpb.Code_PRECONDITION_FAILED,
	} {
		require.NotZero(t, outcomes[code], "no transaction ended with %v", code)
	}
}

func TestRepeatedWritesAndRequireNeedTheirLevel(t *testing.T) {
	twice := txnOp(addOp("a", 1), txnOp(addOp("a", 1)))
	for _, op := range []*trivetpb.Op{twice, txnOp(twice), txnOp(deleteOp("a"), putOp("a", "")), txnOp(putOp("a", ""), requireOp("a"))} {
		level, _ := LevelOf(opCommand(op))
		require.EqualValues(t, levels.Steps, level, "%v", op)
		require.NotNil(t, do(t, storeAt(t, levels.Steps-1), op).Problem, "%v", op)
		require.Nil(t, do(t, storeAt(t, levels.Steps), op).Problem, "%v", op)
	}
	level, _ := LevelOf(opCommand(txnOp(deleteOp("a"), deleteOp("a"), putOp("b", ""))))
	require.EqualValues(t, MinLevel, level)
}

func TestWritesThatCannotBeCombinedAreRefused(t *testing.T) {
	s := storeAt(t, Level)
	for name, op := range map[string]*trivetpb.Op{
		"a range between":   txnOp(addOp("a", 1), rangeOp("", ""), addOp("a", 1)),
		"a touch between":   txnOp(addOp("a", 1), touchOp("a"), addOp("a", 1)),
		"a deleted range":   txnOp(addOp("a", 1), addOp("a", 1), deleteRangeOp("a", "b")),
		"a key of a queue":  txnOp(putOp("queues/q/x", ""), deleteOp("queues/q/x")),
		"a key of a pool":   txnOp(putOp("pools/p/x", ""), putOp("pools/p/x", "")),
		"a nested deletion": txnOp(putOp("a", ""), txnOp(putOp("a", ""), deleteRangeOp("a", "b"))),
	} {
		t.Run(name, func(t *testing.T) { refused(t, s, 0, trivetpb.Code_DUPLICATE_KEY, opCommand(op)) })
	}
	results := fine(t, s, 0, opCommand(txnOp(addOp("a", 1), rangeOp("b", ""), addOp("a", 1), rangeOp("", "")))).GetTxn().Results
	require.Equal(t, "2", string(results[3].GetRange().Items[0].Value))
}

func TestRepeatedWritesCannotOverfillALease(t *testing.T) {
	longtest.Skip(t)
	s := storeAt(t, Level)
	lease := fine(t, s, 0, grant(5000)).GetLease().Lease
	for i := range MaxLeaseKeys - 1 {
		do(t, s, leasePut(numbered(i), "", lease))
	}
	refused(t, s, 0, trivetpb.Code_TOO_LARGE, opCommand(txnOp(leasePut("a", "0", lease), leasePut("b", "0", lease), addOp("a", 1), addOp("b", 1))))
}

func TestATTLThatALaterWriteReplacesLeavesNoLease(t *testing.T) {
	s := storeAt(t, Level)
	expiring := putOp("a", "1")
	expiring.GetPut().TtlMs = 60_000
	for _, last := range []*trivetpb.Op{putOp("a", "2"), deleteOp("a")} {
		fine(t, s, 0, opCommand(txnOp(expiring, last)))
		require.Zero(t, s.state.leases.byID.Len(), "%v", last)
	}
	fine(t, s, 0, opCommand(txnOp(expiring, expiring, addOp("a", 1))))
	require.Equal(t, 1, s.state.leases.byID.Len())
}
