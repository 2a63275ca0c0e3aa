package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// level8Entry leaves everything in the state that snapshot format 7 added.
func level8Entry() *trivetpb.Entry {
	inGroup := func(value string, runAtMS uint64) *trivetpb.Command {
		op := enqueueOp("q", value, 0)
		op.GetEnqueue().Group, op.GetEnqueue().RunAtMs = []byte("ann"), runAtMS
		return opCommand(op)
	}
	return &trivetpb.Entry{ClockMs: 1000, UnixMs: 5000, Commands: []*trivetpb.Command{
		seedMarker(0xfeed), createAdmin(1),
		createToken("shop", 2, &trivetpb.AccessRule{Kind: trivetpb.AccessRule_ENQUEUE, Prefix: []byte("q"), Right: trivetpb.AccessRule_WRITE, Exact: true}),
		quotaCommand("a/", 1<<20), createIndex(decimalIndex("tags", false, "/tags", "/rank")),
		opCommand(datedPut("a/1", `{"tags":[2,1,2],"n":null}`, 9000)), opCommand(patchOp("a/1", "", &trivetpb.Increment{Field: "/n", Delta: 1})),
		opCommand(putOp("login", "")), opCommand(touchFor("login", 2000)),
		inGroup("first", 0), inGroup("second", 0), inGroup("later", 8000),
		under(opCommand(txnOp(touchOp("missing"))), "key", "request"),
	}}
}

func fullLevel8(t testing.TB) *Store {
	s := storeAt(t, 8)
	results := apply(t, s, level8Entry())
	for i, r := range results {
		require.Equal(t, i == len(results)-1, r.Problem != nil, "command %d: %v", i, r.Problem)
	}
	return s
}

func TestLevel8EntryAndSnapshotMatchTheirGoldenFiles(t *testing.T) {
	entry, err := level8Entry().MarshalVT()
	require.NoError(t, err)
	require.Equal(t, golden(t, "entry8.golden", entry), entry)
	s, old := fullLevel8(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot7.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
}
