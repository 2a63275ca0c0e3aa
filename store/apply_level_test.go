package store

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func levelEntry(level uint64) *trivetpb.Entry {
	return settingsEntry(&trivetpb.Settings{HistoryMs: 60_000, HistoryRevisions: 50, Level: level})
}

// later is the level of a future version.
const later = Level + 1

// leveled returns a store of a future version, at level 1, with some content.
func leveled(t *testing.T) *Store {
	s := NewOfLevel(later)
	apply(t, s, entryOf(5, putOp("a", "1"), putOp("b", "2")))
	apply(t, s, levelEntry(1))
	return s
}

func TestLevelNeverDecreases(t *testing.T) {
	s := leveled(t)
	require.EqualValues(t, 1, s.Level())
	before := s.Stats().Hash
	apply(t, s, levelEntry(0)) // a leader that knows no levels begins its term with this
	require.EqualValues(t, 1, s.Level())
	require.Equal(t, before, s.Stats().Hash)
	apply(t, s, levelEntry(2))
	require.EqualValues(t, 2, s.Level())
	require.NotEqual(t, before, s.Stats().Hash, "the level is part of the state")
	apply(t, s, levelEntry(1))
	require.EqualValues(t, 2, s.Level())
}

// A version that does not know a level stops at the entry that raises the state to it, and applies
// nothing of that entry.
func TestUnsupportedLevelFailsApply(t *testing.T) {
	s := NewOfLevel(1)
	apply(t, s, levelEntry(1))
	before := s.Stats()
	e := levelEntry(2)
	e.Commands = append(entryOf(9, putOp("k", "v")).Commands, e.Commands...)
	_, err := s.Apply(s.Index()+1, e)
	require.ErrorIs(t, err, ErrUnknownCommand)
	require.ErrorContains(t, err, "command 1: it raises the cluster to level 2, and this version knows up to 1")
	require.Equal(t, before, s.Stats())
}

func TestSnapshotNeedsSupportedLevelAndFormat(t *testing.T) {
	s := leveled(t)
	file := snapshotOf(t, s).Bytes()
	again := NewOfLevel(1)
	require.NoError(t, again.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), again.Stats())

	// First a version that knows the format but not the level, then one that knows neither.
	apply(t, s, levelEntry(2))
	newer := snapshotOf(t, s).Bytes()
	before := again.Stats()
	err := again.Restore(bytes.NewReader(newer))
	require.ErrorIs(t, err, ErrSnapshotVersion)
	require.ErrorContains(t, err, "its state is of level 2, and this version of Trivet knows up to 1: a newer one wrote it")
	require.Equal(t, before, again.Stats())
	err = NewOfLevel(0).Restore(bytes.NewReader(newer))
	require.ErrorIs(t, err, ErrSnapshotVersion)
	require.ErrorContains(t, err, "it is of format 3, and this version of Trivet reads up to 2: a newer one wrote it")
	apply(t, s, levelEntry(later))
	_, err = VerifySnapshot(snapshotOf(t, s))
	require.ErrorIs(t, err, ErrSnapshotVersion)

	// The format must fit the level.
	older := bytes.Clone(file)
	older[8] = 2
	older = binary.LittleEndian.AppendUint64(older[:len(older)-8], xxhash.Sum64(older[:len(older)-8]))
	require.ErrorIs(t, again.Restore(bytes.NewReader(older)), ErrSnapshotCorrupt)
}

// Members of two releases treat a backup alike, because the state's level decides, not the highest that each
// supports.
func TestAllVersionsRejectBackupOfHigherLevel(t *testing.T) {
	file := snapshotOf(t, leveled(t)).Bytes()
	restore := []*trivetpb.Command{restoreChunk(7, 0, file), restoreCommit(7, uint64(len(file)))}
	older, newer := NewOfLevel(0), NewOfLevel(later)
	for _, s := range []*Store{older, newer} {
		apply(t, s, entryOf(1, putOp("k", "v")))
		apply(t, s, &trivetpb.Entry{ClockMs: 2, Commands: restore[:1]})
	}
	commit := &trivetpb.Entry{ClockMs: 3, Commands: restore[1:]}
	a, b := apply(t, older, commit), apply(t, newer, commit)
	require.Equal(t, trivetpb.Code_BAD_REQUEST, a[0].GetProblem().GetCode())
	require.Equal(t, a[0].Problem.Detail, b[0].Problem.Detail)
	require.Equal(t, older.Stats(), newer.Stats())

	// After the level was raised the backup is restored, and the state keeps its level. That also
	// works if the level is raised in the same entry, although the state was prepared for the old
	// one.
	apply(t, newer, &trivetpb.Entry{ClockMs: 4, Commands: restore[:1]})
	both := levelEntry(2)
	both.Commands = append(both.Commands, restore[1])
	rs := apply(t, newer, both)
	require.Nil(t, rs[1].Problem)
	require.EqualValues(t, 2, newer.Level())
	require.Equal(t, map[string]string{"a": "1", "b": "2"}, contents(view(t, newer, 0)))
}

// TestGoldenSnapshotOfFormat3 is TestGoldenSnapshot for a state with a level.
func TestGoldenSnapshotOfFormat3(t *testing.T) {
	s := leveled(t)
	records := golden(t, "records3.golden", rawRecords(t, view(t, s, 0)))
	file := golden(t, "snapshot3.golden", snapshotOf(t, s).Bytes())
	require.Equal(t, records, rawRecords(t, view(t, s, 0)))
	old := NewOfLevel(later)
	require.NoError(t, old.Restore(bytes.NewReader(file)))
	require.Equal(t, s.Stats(), old.Stats())
	require.EqualValues(t, 3, file[8])
}

// If echo or an editor has added a line break to a number, the problem says so, at levels where its
// text may change.
func TestAddErrorPointsOutATrailingNewlineInTheStoredNumber(t *testing.T) {
	s := New()
	do(t, s, putOp("n", "5\n"), putOp("text", "five\n"))
	require.Contains(t, do(t, s, addOp("n", 1)).Problem.GetDetail(), "is not the decimal text")
	apply(t, s, levelEntry(levels.DetailUncounted))
	require.Contains(t, do(t, s, addOp("n", 1)).Problem.GetDetail(), "a line break or spaces around it")
	require.Contains(t, do(t, s, addOp("text", 1)).Problem.GetDetail(), "is not the decimal text")
}
