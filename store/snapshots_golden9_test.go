package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// fullLevel9 has everything that snapshot format 8 added.
func fullLevel9(t testing.TB) *Store {
	s := storeAt(t, 9)
	s.eagerWork = 0
	waiting := createIndex(decimalIndex("waiting", false, "/n"))
	for _, c := range []*trivetpb.Command{
		seedMarker(0xfeed), createIndex(decimalIndex("tags", false, "/tags")), quotaWithIndexes("a/", 1<<20, true),
		opCommand(putOp("a/1", `{"tags":[1,2]}`)), opCommand(putOp("a/2", `{"tags":[2]}`)), opCommand(deleteOp("a/1")),
		waiting,
		opCommand(enqueueOp("q", "job", 0)), opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q")})),
	} {
		if c == waiting { // simulates an index on many keys, whose build starts only after the stale documents are removed
			s.state.indexes.all = append(s.state.indexes.all, newIndex(c.GetIndexCreate()))
		}
		fine(t, s, 1000, c)
	}
	return s
}

func TestGoldenSnapshotOfLevel9RestoresTheSameState(t *testing.T) {
	s, old := fullLevel9(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot8.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
}
