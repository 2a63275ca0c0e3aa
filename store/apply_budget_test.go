package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// walkedBy applies a valid operation, and returns how many keys it visited. The store must not be used
// afterwards.
func walkedBy(s *Store, op *trivetpb.Op) (uint64, *trivetpb.Problem) {
	a := applier{state: s.state, store: s, memory: new(resultMemory), budget: new(budget)}
	a.begin()
	p := a.op(op, &trivetpb.Result{})
	return a.budget.walked, p
}

// A small txn with many ranges may visit no more keys than any other command. Below levels.Bounded there is no
// limit.
func TestCommandThatScansTooManyKeysIsRefused(t *testing.T) {
	longtest.Skip(t)
	const keys = 5000
	all := func(c *trivetpb.Compare) *trivetpb.Op {
		op := txnOp(putOp("x", "y"))
		for range DefaultMaxTxnOps {
			op.GetTxn().If = append(op.GetTxn().If, c)
		}
		return op
	}
	each := func(of *trivetpb.Op) *trivetpb.Op {
		op := txnOp()
		for range DefaultMaxTxnOps {
			op.GetTxn().Then = append(op.GetTxn().Then, of)
		}
		return op
	}
	one := rangeOp("", "")
	one.GetRange().Limit = 1
	newer := &trivetpb.Compare{Range: &trivetpb.KeyRange{}, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}
	large := &trivetpb.Compare{Range: &trivetpb.KeyRange{}, Target: trivetpb.Compare_VALUE, Value: []byte(strings.Repeat("v", 300_000))}
	for name, row := range map[string]struct {
		op      *trivetpb.Op
		value   string
		deleted bool
		allowed bool
	}{
		"compares":                {op: all(newer)},
		"compares of the deleted": {op: all(newer), deleted: true},
		"reads of the deleted":    {op: each(one), deleted: true},
		"deletes of the deleted":  {op: each(deleteRangeOp("", "")), deleted: true, allowed: true},
		"counts":                  {op: each(&trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: &trivetpb.KeyRange{}, CountOnly: true}}}), allowed: true},
		"values":                  {op: all(large), value: string(large.Value)},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewOfLevel(Level)
			n := keys
			if row.value != "" {
				n = 10
			}
			e := entryOf(1)
			for i := range n {
				e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%04d", i), row.value)))
			}
			apply(t, s, e)
			if row.deleted {
				do(t, s, deleteRangeOp("", ""))
			}
			require.Nil(t, Check(row.op, Limits{}))
			walked, p := walkedBy(restored(t, s), row.op)
			require.Nil(t, p)
			if !row.allowed {
				require.Greater(t, walked, uint64(maxWalkedKeys))
			}

			apply(t, s, levelEntry(levels.Bounded))
			before := s.Stats()
			r := apply(t, s, entryOf(1, row.op))[0]
			v := view(t, s, 0)
			if row.allowed {
				require.Nil(t, r.Problem)
				return
			}
			require.Equal(t, trivetpb.Code_TOO_LARGE, r.Problem.GetCode())
			require.Contains(t, r.Problem.Detail, "use smaller ranges")
			require.EqualValues(t, maxWalkedKeys, r.Problem.Limit)
			require.Equal(t, before.Revision, s.Revision())
			if ReadOnly(row.op) {
				require.Equal(t, trivetpb.Code_TOO_LARGE, v.DoInSteps(row.op, nil).Problem.GetCode())
			}
			walked, p = walkedBy(restored(t, s), row.op)
			require.NotNil(t, p)
			require.Less(t, walked, uint64(maxWalkedKeys+keys))
		})
	}
}

// A delete stops at the last live key, and does not visit the tombstones after it.
func TestDeleteScanStopsAtLastLiveKey(t *testing.T) {
	s := New()
	e := entryOf(1)
	for i := range 5000 {
		e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%04d", i), "")))
	}
	apply(t, s, e)
	do(t, s, deleteRangeOp("key0010", ""))
	walked, p := walkedBy(s, deleteRangeOp("", ""))
	require.Nil(t, p)
	require.LessOrEqual(t, walked, uint64(countWalk+1+rankWalk+10))
	require.Zero(t, s.state.totals.keys)
}

// The commands of an entry share a limit on visited keys. Cheap commands succeed regardless.
func TestCommandsOfOneEntryShareAScanLimitThatExemptsCheapOnes(t *testing.T) {
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(levels.Bounded))
	e := entryOf(1)
	for i := range 5000 {
		e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%04d", i), "")))
	}
	apply(t, s, e)
	comparing := func(times int, prefix string) *trivetpb.Command {
		op := txnOp(putOp("x", "y"))
		for range times {
			op.GetTxn().If = append(op.GetTxn().If, &trivetpb.Compare{
				Range: PrefixRange([]byte(prefix)), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER})
		}
		return opCommand(op)
	}
	e = entryOf(1)
	for range 200 {
		e.Commands = append(e.Commands, comparing(150, "key")) // 750,000 keys
	}
	e.Commands = append(e.Commands, comparing(1, "key"), comparing(4, "key1"))
	results := apply(t, s, e)
	require.Nil(t, results[0].Problem)
	require.Nil(t, results[1].Problem)
	for _, r := range results[2:201] {
		require.Equal(t, trivetpb.Code_OVERLOADED, r.Problem.GetCode())
	}
	require.Nil(t, results[201].Problem)
	require.Nil(t, apply(t, s, entryOf(1, e.Commands[2].GetOp()))[0].Problem, "in another entry")
}

// A command's budget depends only on the log. Members with an open View and members restored from a snapshot
// return the same results and charge the same.
func TestScanLimitIsTheSameOnAllMembers(t *testing.T) {
	members := map[string]*Store{"live": NewOfLevel(Level), "pinned": NewOfLevel(Level)}
	// onAll returns the result of the entry's last command, on which all members must agree.
	onAll := func(entry func() *trivetpb.Entry) *trivetpb.Result {
		results := apply(t, members["live"], entry())
		want := results[len(results)-1]
		for name, s := range members {
			if name == "live" {
				continue
			}
			results := apply(t, s, entry())
			got := results[len(results)-1]
			require.True(t, proto.Equal(want, got), "%s: %v, not %v", name, got.Problem, want.Problem)
			require.Equal(t, members["live"].budget.walked, s.budget.walked, name)
			require.Equal(t, members["live"].Stats(), s.Stats(), name)
		}
		return want
	}
	onAll(func() *trivetpb.Entry {
		e := levelEntry(levels.Bounded)
		e.Commands[0].GetMarker().Settings.HistoryRevisions = 2
		return e
	})
	const keys = 6000
	onAll(func() *trivetpb.Entry {
		e := entryOf(1)
		for i := range keys {
			e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%04d", i), "v")))
		}
		return e
	})
	pin := view(t, members["pinned"], 0)
	onAll(func() *trivetpb.Entry { return entryOf(1, deleteRangeOp("key2", "key6")) })
	for range 3 {
		onAll(func() *trivetpb.Entry { return entryOf(1, putOp("z", "")) })
	}
	onAll(func() *trivetpb.Entry { return entryOf(1, deleteRangeOp("key05", "key06")) }) // and is retained
	require.Greater(t, members["live"].state.keys.tree.Len(), keys/2, "most are still to be cut")
	members["restored"] = restored(t, members["live"])
	require.Less(t, members["restored"].state.keys.tree.Len(), keys/2)

	in := func(start, end string) *trivetpb.KeyRange {
		return &trivetpb.KeyRange{Start: []byte(start), End: []byte(end)}
	}
	compares := func(n int, r *trivetpb.KeyRange, value []byte) *trivetpb.Op {
		op := txnOp(putOp("x", "y"))
		for range n {
			c := &trivetpb.Compare{Range: r, Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}
			if value != nil {
				c.Target, c.Relation, c.Value = trivetpb.Compare_VALUE, trivetpb.Compare_NOT_EQUAL, value
			}
			op.GetTxn().If = append(op.GetTxn().If, c)
		}
		return op
	}
	reads := func(n int, r *trivetpb.RangeOp) *trivetpb.Op {
		op := txnOp()
		for range n {
			op.GetTxn().Then = append(op.GetTxn().Then, &trivetpb.Op{Op: &trivetpb.Op_Range{Range: r}})
		}
		return op
	}
	all := in("", "")
	for _, row := range []struct {
		name    string
		op      *trivetpb.Op
		refused bool
	}{
		{"compares of all", compares(DefaultMaxTxnOps, all, nil), true},
		{"compares that just pass", compares(400, all, nil), false},
		{"compares of the deleted", compares(DefaultMaxTxnOps, in("key2", "key5"), nil), false},
		{"values", compares(100, all, []byte("other")), false},
		{"counts", reads(DefaultMaxTxnOps, &trivetpb.RangeOp{Range: all, CountOnly: true}), false},
		{"counts of the deleted", reads(DefaultMaxTxnOps, &trivetpb.RangeOp{Range: in("key2", "key5"), CountOnly: true}), false},
		{"pages", reads(DefaultMaxTxnOps, &trivetpb.RangeOp{Range: all, Limit: 10}), false},
		{"pages over the deleted", reads(DefaultMaxTxnOps, &trivetpb.RangeOp{Range: in("key1999", ""), Limit: 1, KeysOnly: true}), false},
		{"all keys", reads(DefaultMaxTxnOps, &trivetpb.RangeOp{Range: in("", "z"), Limit: 1000, KeysOnly: true}), true},
		{"a delete", deleteRangeOp("key1990", "key6010"), false},
		{"a delete of nothing", deleteRangeOp("key2", "key5"), false},
		{"a key that comes back", putOp("key2500", "again"), false},
		{"a txn that fails", txnOp(putOp("key3000", "again"), &trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: all, Limit: 1}}}, addOp("key0000", 1)), true},
		{"compares afterwards", compares(400, all, nil), false},
	} {
		r := onAll(func() *trivetpb.Entry { return entryOf(1, row.op) })
		require.Equal(t, row.refused, r.Problem != nil, "%s: %v", row.name, r.Problem)
	}
	require.EqualValues(t, keys, pin.Count(all), "an open View has its keys")
	n := 0
	for item := range pin.Range(all, RangeOptions{}) {
		require.Equal(t, "v", string(item.Value))
		n++
	}
	require.Equal(t, keys, n)
	pin.Close()
	for range 40 {
		onAll(func() *trivetpb.Entry {
			return &trivetpb.Entry{Commands: []*trivetpb.Command{{Command: &trivetpb.Command_Expire{Expire: &trivetpb.Expire{}}}}}
		})
	}
	onAll(func() *trivetpb.Entry { return entryOf(1, putOp("z", "")) })
	for name, s := range members {
		require.EqualValues(t, s.Stats().Keys, s.state.keys.tree.Len()-s.state.keys.tombstones.Len(), name)
		require.Less(t, s.state.keys.tombstones.Len(), 10, name)
	}
}

// A page at an old revision can be read however much was written since.
func TestOldRevisionStaysReadableAfterManyWrites(t *testing.T) {
	longtest.Skip(t)
	s := NewOfLevel(Level)
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryMs: 600_000, HistoryRevisions: 10_000_000, Level: Level}))
	e := entryOf(1)
	for i := range 3000 {
		e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%05d", i), "")))
	}
	apply(t, s, e)
	old := s.Revision()
	e = entryOf(1)
	for range 1000 {
		e.Commands = append(e.Commands, opCommand(putOp("busy", "")))
	}
	for range maxWalkedKeys/1000 + 1 {
		apply(t, s, e)
	}
	page := rangeOp("key", "kez")
	page.GetRange().Limit = 100
	got := view(t, s, old).DoInSteps(page, nil)
	require.Nil(t, got.Problem)
	require.Len(t, got.GetRange().Items, 100)
	require.EqualValues(t, 3000, got.GetRange().Count)
}

// A range is also charged for skipping newer versions and for sorting long values.
func TestRangeIsChargedForVersionsAndSorting(t *testing.T) {
	s := NewOfLevel(Level)
	e := levelEntry(Level)
	e.Commands[0].GetMarker().Settings.HistoryRevisions, e.Commands[0].GetMarker().Settings.HistoryMs = 100_000, 300_000
	apply(t, s, e)
	do(t, s, putOp("k", "v"))
	at := s.Revision()
	for range 5000 {
		do(t, s, putOp("k", "v"))
	}
	past := rangeOp("k", "l")
	past.GetRange().Revision = at
	apply(t, s, entryOf(1, txnOp(past, past)))
	require.Greater(t, s.budget.walked, uint64(2*5000))

	do(t, s, putOp("k", strings.Repeat("v", 1<<20)))
	sorted := rangeOp("k", "l")
	sorted.GetRange().Sort = trivetpb.RangeOp_MOD_REVISION
	apply(t, s, entryOf(1, txnOp(sorted)))
	byRevision := s.budget.walked
	sorted.GetRange().Sort = trivetpb.RangeOp_VALUE
	apply(t, s, entryOf(1, txnOp(sorted)))
	require.Greater(t, s.budget.walked, byRevision+1000)
}

// Tombstones are charged until any member may have dropped them, which is the entry after their compaction.
func TestScansAreChargedForTombstonesUntilTheEntryAfterCompaction(t *testing.T) {
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(Level))
	for i := range 100 {
		do(t, s, putOp(fmt.Sprint("k", i), "v"))
	}
	do(t, s, deleteRangeOp("k", "l"))
	count := txnOp(rangeOp("k", "l"))
	apply(t, s, entryOf(1, count))
	before := s.budget.walked
	require.GreaterOrEqual(t, before, uint64(100))
	e := entryOf(1, count)
	compact := &trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: &trivetpb.Compact{Revision: s.Revision()}}}
	e.Commands = append([]*trivetpb.Command{compact}, e.Commands...)
	apply(t, s, e)
	require.GreaterOrEqual(t, s.budget.walked, before)
	apply(t, s, entryOf(1, count))
	require.Less(t, s.budget.walked, uint64(100))
}
