package store

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
)

// failing returns a txn that does the ops and is then undone. The key "text" must have a value that
// is not a number.
func failing(ops ...*trivetpb.Op) *trivetpb.Op { return txnOp(append(ops, addOp("text", 1))...) }

// TestViewsSeeNoLaterOrUndoneWrites is also for the race detector. Every revision sets all keys to its own
// number, in txns of which some are undone, while Views read the chains.
func TestViewsSeeNoLaterOrUndoneWrites(t *testing.T) {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 3}))
	do(t, s, putOp("text", "none"))
	keys := strings.Split("abcdefgh", "")
	all := func(value string) (ops []*trivetpb.Op) {
		for _, k := range keys {
			ops = append(ops, putOp(k, value))
		}
		return ops
	}
	writeAll := func(revision uint64) { do(t, s, txnOp(all(fmt.Sprint(revision))...)) }
	writeAll(s.Revision() + 1)
	writeAll(s.Revision() + 1)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for round := 0; ; round++ {
				select {
				case <-done:
					return
				default:
				}
				var revision uint64 // the present one
				if round%2 == 1 {
					revision = s.Revision() - 1
				}
				v, err := s.View(revision)
				if err != nil {
					continue
				}
				before := rawRecords(t, v)
				for range 20 {
					want := fmt.Sprint(v.Revision())
					for item := range v.Range(&trivetpb.KeyRange{End: []byte("i")}, RangeOptions{Reverse: round%3 == 0}) {
						if item.ModRevision != v.Revision() || string(item.Value) != want {
							t.Errorf("%q of revision %d at revision %s", item.Value, item.ModRevision, want)
						}
					}
					if item, ok := v.Get([]byte("c")); !ok || item.ModRevision != v.Revision() {
						t.Errorf("%v of revision %d at revision %s", ok, item.ModRevision, want)
					}
					if _, ok := v.Get([]byte("new")); ok {
						t.Errorf("what was undone at revision %s", want)
					}
					if n := v.Count(nil); n != uint64(len(keys)+1) {
						t.Errorf("%d keys", n)
					}
				}
				if string(before) != string(rawRecords(t, v)) {
					t.Error("a View's snapshot changed")
				}
				v.Close()
			}
		})
	}
	for i := range 3_000 {
		switch i % 3 {
		case 0:
			r := do(t, s, failing(append(all("undone"), putOp("new", "undone"))...))
			require.Equal(t, trivetpb.Code_NOT_A_NUMBER, r.Problem.GetCode())
		case 1:
			r := do(t, s, failing(deleteRangeOp("a", "i"), putOp("new", "undone")))
			require.Equal(t, trivetpb.Code_NOT_A_NUMBER, r.Problem.GetCode())
		default:
			writeAll(s.Revision() + 1)
		}
	}
	close(done)
	readers.Wait()
	for s.state.keys.history.done > 0 { // what the Views pinned
		apply(t, s, entryOf(0))
	}
	requireSound(t, s, true)
}

// The test has an open View, and keys whose newest version is a value, a tombstone, or missing.
func TestUndoneTxnRestoresTheNewestVersionOfEachKey(t *testing.T) {
	s := New()
	do(t, s, putOp("text", "none"), putOp("value", "1"), putOp("gone", "1"), deleteOp("gone"))
	v := view(t, s, 0)
	old := view(t, s, 4)
	want, wantOld, raw := contents(v), contents(old), rawRecords(t, v)
	require.Equal(t, map[string]string{"text": "none", "value": "1"}, want)
	require.Equal(t, map[string]string{"text": "none", "value": "1", "gone": "1"}, wantOld)
	heads := map[string]*keyindex.Version{}
	for _, k := range []string{"text", "value", "gone", "new"} {
		heads[k] = s.state.keys.table.Find(k).Newest()
	}
	for _, op := range []*trivetpb.Op{
		failing(putOp("value", "2"), putOp("gone", "2"), putOp("new", "2")),
		failing(deleteRangeOp("value", ""), putOp("gone", "2"), putOp("new", "2")),
	} {
		require.Equal(t, trivetpb.Code_NOT_A_NUMBER, do(t, s, op).Problem.GetCode())
		for k, head := range heads {
			require.Same(t, head, s.state.keys.table.Find(k).Newest(), k)
		}
		require.Equal(t, raw, rawRecords(t, v))
		for _, v := range []*View{v, view(t, s, 0)} {
			require.Equal(t, want, contents(v))
			require.EqualValues(t, 2, v.countByRank(nil))
		}
		require.Equal(t, wantOld, contents(old))
		require.EqualValues(t, 3, old.countByRank(nil))
		requireSound(t, s, true)
	}
	// Another command gets the revision of the one that was undone.
	do(t, s, putOp("value", "3"), putOp("new", "3"))
	require.Equal(t, want, contents(v))
	require.Equal(t, raw, rawRecords(t, v))
	require.Equal(t, map[string]string{"text": "none", "value": "3", "new": "3"}, contents(view(t, s, 0)))
}

// The test forces a rare interleaving: a View loads a head in the middle of a command, and follows it after the
// undo.
func TestViewIgnoresAWriteBeforeAndAfterItIsUndone(t *testing.T) {
	s := New()
	do(t, s, putOp("a", "1"), putOp("b", "1"))
	do(t, s, putOp("a", "2"))
	v := view(t, s, 0)
	a := applier{state: s.state, store: s, mark: s.state.keys.history.changes.n, before: s.state.totals}
	c := a.keys.table.Find("a")
	caught := a.write("a", c, []byte("undone"), 0)
	a.erase(a.keys.table.Find("b"), a.keys.table.Find("b").Newest())
	a.write("c", nil, nil, 0)
	require.Same(t, caught, c.Newest())
	require.Equal(t, map[string]string{"a": "2", "b": "1"}, contents(v))
	a.undo()
	require.Equal(t, map[string]string{"a": "2", "b": "1"}, contents(v))
	require.Same(t, c.Newest(), caught.Prev(), "a reader that has the version goes on to the old head")
	requireSound(t, s, false)
}

// TestOpenViewsAreUnchangedWhenAKeyIsDeletedCompactedAndRecreated: a key is deleted, compacted, and created again.
func TestOpenViewsAreUnchangedWhenAKeyIsDeletedCompactedAndRecreated(t *testing.T) {
	s := New()
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryRevisions: 1}))
	do(t, s, putOp("a", "first"), putOp("other", "1"))
	first := s.state.keys.table.Find("a")
	before := view(t, s, 0) // keeps everything that it can see
	do(t, s, deleteOp("a"), putOp("other", "2"), putOp("other", "3"))
	after := view(t, s, 0) // finds the tombstone, which is compacted but not cut
	require.Same(t, first, s.state.keys.table.Find("a"))
	do(t, s, putOp("a", "second"))
	require.Same(t, first, s.state.keys.table.Find("a"), "its history is pinned")
	requireViews := func() {
		t.Helper()
		require.Equal(t, map[string]string{"a": "first", "other": "1"}, contents(before))
		require.Equal(t, map[string]string{"other": "3"}, contents(after))
		require.EqualValues(t, 2, before.countByRank(nil))
		require.EqualValues(t, 1, after.countByRank(nil))
	}
	requireViews()
	rawBefore, rawAfter := rawRecords(t, before), rawRecords(t, after)

	do(t, s, deleteOp("a"), putOp("other", "4"), putOp("other", "5"))
	gone := view(t, s, 0)
	rawGone := rawRecords(t, gone)
	require.Same(t, first, gone.tree.Find("a"), "it is in the View's tree")
	requireViews()
	require.Equal(t, rawBefore, rawRecords(t, before))
	require.Equal(t, rawAfter, rawRecords(t, after))
	before.Close()
	after.Close()
	apply(t, s, entryOf(0)) // cuts as far as gone allows
	require.Nil(t, s.state.keys.table.Find("a"))
	require.Equal(t, 1, s.state.keys.tree.Len())
	do(t, s, putOp("a", "third"))
	require.NotSame(t, first, s.state.keys.table.Find("a"))
	_, ok := gone.Get([]byte("a"))
	require.False(t, ok)
	require.Equal(t, map[string]string{"other": "5"}, contents(gone))
	require.EqualValues(t, 1, gone.countByRank(nil))
	require.Equal(t, rawGone, rawRecords(t, gone))
	item, ok, _ := s.Get([]byte("a"))
	require.True(t, ok)
	require.Equal(t, "third", string(item.Value))
	require.EqualValues(t, 1, item.Version)
	requireSound(t, s, true)
}

// TestRangeDeleteIsLimitedToMaxDeleteKeys: a command deletes at most MaxDeleteKeys keys by ranges, or nothing.
func TestRangeDeleteIsLimitedToMaxDeleteKeys(t *testing.T) {
	s := New()
	e := &trivetpb.Entry{}
	for i := range MaxDeleteKeys + 1 {
		e.Commands = append(e.Commands, putCommand(fmt.Appendf(nil, "k%06d", i), nil))
	}
	apply(t, s, e)
	before := s.Stats()
	refused := func(op *trivetpb.Op, prefix string) {
		t.Helper()
		r := do(t, s, op)
		require.Equal(t, trivetpb.Code_TOO_LARGE, r.Problem.GetCode())
		require.EqualValues(t, MaxDeleteKeys, r.Problem.Limit)
		require.True(t, strings.HasPrefix(r.Problem.Detail, prefix), r.Problem.Detail)
		require.Contains(t, r.Problem.Detail, "in parts")
		after := s.Stats()
		after.Index = before.Index
		require.Equal(t, before, after)
	}
	refused(deleteRangeOp("", ""), "ranges of 100001 keys")
	refused(txnOp(putOp("a", ""), deleteRangeOp("k", "k000003"), deleteRangeOp("k", "")), "then[2]: ")
	for _, r := range do(t, s, txnOp(deleteRangeOp("", "k000001"), deleteRangeOp("", "k000002"))).GetTxn().Results {
		require.EqualValues(t, 1, r.GetDelete().Deleted)
	}
	require.EqualValues(t, MaxDeleteKeys-1, do(t, s, deleteRangeOp("", "")).GetDelete().Deleted)
	require.Zero(t, s.Stats().Keys)
	// Exactly the limit. Tombstones do not count.
	apply(t, s, e)
	require.EqualValues(t, 1, do(t, s, deleteOp("k000000")).GetDelete().Deleted)
	require.EqualValues(t, MaxDeleteKeys, do(t, s, deleteRangeOp("", "")).GetDelete().Deleted)
	require.Zero(t, s.Stats().Keys)
}
