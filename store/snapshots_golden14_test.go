package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// fullLevel14 has everything that snapshot format 11 added: a token's settled and unsettled deadline in real time. It
// also has an override, whose keys leave the share from this level.
func fullLevel14(t *testing.T) *Store {
	s := storeAt(t, 14)
	fine(t, s, 0, seedMarker(0xfeed), eachCommand("t/", 2000), quotaCommand("t/b/", 1000))
	fine(t, s, 0, opCommand(marked(putOp("t/a/1", "1"))), opCommand(marked(putOp("t/b/1", "2"))), readReport("t/a/1"))
	atWall(t, s, 0, exactly(1000), createFor(1, 5000))
	atWall(t, s, 0, WallTime{}, createFor(2, 5000))
	return s
}

func TestGoldenSnapshotOfFormat11RestoresTheSameState(t *testing.T) {
	s, old := fullLevel14(t), New()
	require.NoError(t, old.Restore(bytes.NewReader(golden(t, "snapshot11.golden", snapshotOf(t, s).Bytes()))))
	require.Equal(t, s.Stats(), old.Stats())
	require.Equal(t, rawRecords(t, view(t, s, 0)), rawRecords(t, view(t, old, 0)))
	require.EqualValues(t, 6000, old.APITokens().Find(tokenID(1)).RealMs)
	requireSound(t, old, false)
}
