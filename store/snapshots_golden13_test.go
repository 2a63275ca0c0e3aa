package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// fullLevel13 has everything that snapshot format 10 added: a last read, a settled and a provisional deadline, and a
// child quota with an override and an excess.
func fullLevel13(t *testing.T) *Store {
	s := storeAt(t, 13)
	fine(t, s, 0, seedMarker(0xfeed), opCommand(marked(putOp("a", "1"))), opCommand(marked(putOp("b", "2"))), readReport("a"))
	atWall(t, s, 0, exactly(1000), realCommand(putFor("settled", 5000)))
	atWall(t, s, 0, WallTime{}, realCommand(putFor("provisional", 5000)))
	fine(t, s, 0, opCommand(marked(putOp("t/a/1", "1"))), eachCommand("t/", 1), quotaCommand("t/b/", 1000))
	return s
}

func TestGoldenSnapshotOfFormat10RestoresTheSameState(t *testing.T) {
	s, old := fullLevel13(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot10.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
	requireSound(t, old, false)
}
