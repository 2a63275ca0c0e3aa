package store

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

func dataStore(t testing.TB) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Data))
	return s
}

func setQuota(t testing.TB, s *Store, bytes uint64) {
	apply(t, s, settingsEntry(&trivetpb.Settings{HistoryMs: 60_000, HistoryRevisions: 50, QuotaBytes: bytes}))
}

func touchOp(key string) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Touch{Touch: &trivetpb.TouchOp{Key: []byte(key)}}}
}

func patchOp(key, merge string, add ...*trivetpb.Increment) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: &trivetpb.PatchOp{Key: []byte(key), Merge: []byte(merge), Add: add}}}
}

func fieldCompare(key, field string, relation trivetpb.Compare_Relation, operand string) *trivetpb.Compare {
	return &trivetpb.Compare{Key: []byte(key), Target: trivetpb.Compare_FIELD, Field: field, Relation: relation, Value: []byte(operand)}
}

func ifOp(c *trivetpb.Compare) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{If: []*trivetpb.Compare{c}}}}
}

// dataEntry uses everything that came with levels.Data. It leaves an index in each state.
func dataEntry() *trivetpb.Entry {
	counter := addOp("rate", 2)
	counter.GetAdd().Min, counter.GetAdd().Max, counter.GetAdd().TtlMs = new(int64(0)), new(int64(5)), 60_000
	buy := txnOp(patchOp("d/1", `{"buyer":"Ann"}`, &trivetpb.Increment{Field: "/stock", Delta: -3, Min: new(int64(0))}), enqueueOp("q", "now", 0), enqueueOp("q", "later", 5000))
	buy.GetTxn().If = []*trivetpb.Compare{fieldCompare("d/1", "/price", trivetpb.Compare_LESS_OR_EQUAL, "1.99e1")}
	all := indexSpec("all", "d/", false, "/buyer", "/price", "/on", "/at")
	all.Fields[0].FoldAscii, all.Fields[1].Type, all.Fields[2].Type, all.Fields[3].Type = true, trivetpb.IndexField_DECIMAL, trivetpb.IndexField_BOOLEAN, trivetpb.IndexField_TIME
	return &trivetpb.Entry{ClockMs: 1000, Commands: []*trivetpb.Command{
		seedMarker(0xfeed), opCommand(counter), opCommand(touchOp("rate")),
		opCommand(putOp("d/1", `{"price":19.90,"stock":7,"on":true,"at":"2026-01-02T03:04:05Z"}`)), opCommand(putOp("d/2", "{")),
		createIndex(all), createIndex(indexSpec("failed", "d/", true, "/buyer")), createIndex(indexSpec("dropped", "d/", false, "/x")), dropIndex("dropped"),
		opCommand(buy), opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})),
	}}
}

func fullData(t testing.TB) *Store {
	s := dataStore(t)
	for _, r := range apply(t, s, dataEntry()) {
		require.Nil(t, r.Problem)
	}
	return s
}

func TestLevel7EntryAndSnapshotMatchTheirGoldenFiles(t *testing.T) {
	entry, err := dataEntry().MarshalVT()
	require.NoError(t, err)
	require.Equal(t, golden(t, "entry7.golden", entry), entry)
	s := fullData(t)
	old := New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot6data.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
	require.Equal(t, `{"price":19.90,"stock":4,"on":true,"at":"2026-01-02T03:04:05Z","buyer":"Ann"}`, contents(view(t, old, 0))["d/1"])
	info, err := VerifySnapshot(snapshotOf(t, s))
	require.NoError(t, err)
	require.Equal(t, s.Stats().Bytes, info.Bytes)
}

func TestCommandsIntroducedAtLevelDataAreRefusedBelowIt(t *testing.T) {
	s := New()
	apply(t, s, levelEntry(levels.Data-1))
	for _, c := range dataEntry().Commands {
		if c.GetMarker() == nil && c.GetOp().GetPut() == nil {
			require.Contains(t, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c).Detail, "only after all members are upgraded")
		}
	}
}

func TestInvalidAddPatchCompareAndQueueOperationsAreRejected(t *testing.T) {
	inverted := addOp("n", 1)
	inverted.GetAdd().Min, inverted.GetAdd().Max = new(int64(2)), new(int64(1))
	ranged := fieldCompare("", "/a", 0, "1")
	ranged.Range = &trivetpb.KeyRange{}
	inc := &trivetpb.Increment{Field: "/n"}
	for detail, op := range map[string]*trivetpb.Op{
		"greater than max":    inverted,
		"needs a merge":       patchOp("k", ""),
		"not valid JSON":      patchOp("k", `{"a":1,"a":2}`),
		"not a JSON Pointer":  patchOp("k", "", &trivetpb.Increment{Field: "n"}),
		"incremented twice":   patchOp("k", "", inc, inc),
		"also writes|deletes": txnOp(patchOp("k", "{}"), putOp("k", "")),
		"not a range":         ifOp(ranged),
		"compared with":       ifOp(fieldCompare("k", "/a", 0, "[]")),
		"38 digits":           ifOp(fieldCompare("k", "/a", 0, "1e400")),
		"no slash":            enqueueOp("a/b", "", 0),
		"between 1ms":         enqueueOp("q", "", MaxTTLMS+1),
		"receipt":             jobOp(trivetpb.JobOp_ACK, "q", "id", ""),
		"cannot receive":      txnOp(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})),
		"maximum is 100":      receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), Limit: 101}),
	} {
		p := Check(op, Limits{WriteOnce: true})
		require.Regexp(t, detail, p.GetDetail())
		refused(t, dataStore(t), 0, p.Code, opCommand(op))
	}
	require.Contains(t, CheckCommand(under(opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})), "key", ""), Limits{}).GetDetail(), "idempotency key")
	for _, op := range []*trivetpb.Op{{Op: &trivetpb.Op_Patch{}}, {Op: &trivetpb.Op_Job{}}, patchOp("k", "", nil), patchOp("k", "", withUnknown(&trivetpb.Increment{})), jobOp(9, "q", "id", "")} {
		_, err := dataStore(t).Apply(9, entryOf(0, op))
		require.ErrorIs(t, err, ErrUnknownCommand)
	}
}

func TestFieldComparisons(t *testing.T) {
	s := dataStore(t)
	do(t, s, putOp("d", `{"n":19.90,"big":9007199254740993,"s":"\u0062","null":null,"o":{"on":true}}`), putOp("bad", `{"n":1`), putOp("ten", "10"))
	for _, row := range []struct{ key, field, operand, holds string }{
		{"d", "/n", "1.99e1", "= <= >="}, {"d", "/big", "9007199254740992", "!= > >="}, {"d", "/s", `"b"`, "= <= >="}, {"d", "/null", "null", "= <= >="},
		{"d", "/o/on", "false", "!= > >="}, {"ten", "", "9", "!= > >="},
		{"d", "/n", `"19.90"`, "!="}, {"d", "/o", "1", "!="}, {"d", "/none", "null", "!="}, {"bad", "/n", "1", "!="}, {"none", "", "1", "!="},
	} {
		var holds []string
		for relation, sign := range []string{"=", "!=", "<", "<=", ">", ">="} {
			op := ifOp(fieldCompare(row.key, row.field, trivetpb.Compare_Relation(relation), row.operand))
			succeeded := do(t, s, op).GetTxn().Succeeded
			require.Equal(t, succeeded, view(t, s, 0).DoInSteps(op, nil).GetTxn().Succeeded)
			if succeeded {
				holds = append(holds, sign)
			}
		}
		require.Equal(t, row.holds, strings.Join(holds, " "), "%v", row)
	}
}

func TestPatchResultsAndFieldComparisonsAreLimitedInSize(t *testing.T) {
	s := dataStore(t)
	do(t, s, putOp("d", `{"a":1}`))
	grow := txnOp(patchOp("d", `{"b":"123456"}`))
	LimitPatches(grow, Limits{MaxValueBytes: 16})
	require.EqualValues(t, 16, refused(t, s, 0, trivetpb.Code_TOO_LARGE, opCommand(grow)).Limit)

	do(t, s, putOp("d", `"`+strings.Repeat("x", 1<<20)+`"`))
	many := txnOp()
	for range 17 {
		many.GetTxn().If = append(many.GetTxn().If, fieldCompare("d", "", trivetpb.Compare_NOT_EQUAL, "1"))
	}
	refused(t, s, 0, trivetpb.Code_TOO_LARGE, opCommand(many))
}

func TestTouchNeedsPermissionForEveryKeyOnTheLease(t *testing.T) {
	s := dataStore(t)
	fine(t, s, 0, createToken("svc", 1, mayWrite("a/")), opCommand(ttlPut("a/1", "v", 5000)))
	touched := fine(t, s, 0, by(1, opCommand(touchOp("a/1")))).GetTouch()
	require.Equal(t, []any{"v", uint64(5000)}, []any{string(touched.Item.Value), touched.TtlMs})
	fine(t, s, 0, opCommand(leasePut("b/1", "", touched.Item.Lease)))
	refused(t, s, 0, trivetpb.Code_PERMISSION_DENIED, by(1, opCommand(touchOp("a/1"))))
}

func TestKeysWithTTLsAreLimitedByTheQuotaAndNotByMaxLeases(t *testing.T) {
	s := dataStore(t)
	one := func(c *trivetpb.Command) trivetpb.Code {
		return apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{c}})[0].Problem.GetCode()
	}
	s.state.totals.ttls = ledger.MaxLeases // creating them would take seconds
	require.Zero(t, s.Stats().Bytes, "those that fitted before the upgrade are free")
	const each = 2 + itemOverheadBytes + ttlOverheadBytes
	setQuota(t, s, 2*each)
	require.Zero(t, one(grant(1000)))
	for i, want := range []trivetpb.Code{trivetpb.Code_OK, trivetpb.Code_OK, trivetpb.Code_QUOTA_EXCEEDED} {
		require.Equal(t, want, one(opCommand(ttlPut(fmt.Sprint("k", i), "", 1000))))
	}
	require.Zero(t, one(opCommand(ttlPut("k0", "", 2000))), "replacing a TTL needs no room")
	require.EqualValues(t, 2*each, s.Stats().Bytes)

	in := nonKeyReader{rest: newState(), leases: [2]int{ledger.MaxLeases * 5 / 4, 0}}
	in.rest.Settings.Level = levels.Data
	require.Empty(t, in.addLease(&trivetpb.SnapshotLease{Id: 1, TtlMs: 1000, Own: true}))
	require.NotEmpty(t, in.addLease(&trivetpb.SnapshotLease{Id: 2, TtlMs: 1000}))
}
