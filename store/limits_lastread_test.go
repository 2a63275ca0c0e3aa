package store

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func readReport(keys ...string) *trivetpb.Command {
	report := &trivetpb.ReadReport{}
	for _, key := range keys {
		report.Keys = append(report.Keys, []byte(key))
	}
	return &trivetpb.Command{Command: &trivetpb.Command_ReadReport{ReadReport: report}}
}

func TestAReportChangesTheHashButNothingThatAClientReads(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, opCommand(marked(putOp("a", ""))), opCommand(putOp("ordinary", "")), opCommand(putOp("newest", "")))
	before, items := s.Stats(), liveItems(s)
	fine(t, s, 0, readReport("ordinary", "missing", ""))
	require.Equal(t, before.Hash, s.Stats().Hash)

	fine(t, s, 0, readReport("a", "a"))
	after := restored(t, s).Stats()
	require.NotEqual(t, before.Hash, after.Hash)
	after.Index, after.Hash = before.Index, before.Hash
	require.Equal(t, []any{before, items}, []any{after, liveItems(s)}, "the revision, the history and the reserve")
	require.NotZero(t, s.Work())

	info, err := VerifySnapshot(snapshotOf(t, s))
	require.NoError(t, err)
	require.Equal(t, s.HeapBytes(), info.HeapBytes)
}

func TestAReportNeedsItsLevelAndIsBounded(t *testing.T) {
	refused(t, storeAt(t, levels.Reads-1), 0, trivetpb.Code_BAD_REQUEST, readReport("a"))
	for _, keys := range [][]string{slices.Repeat([]string{"a"}, maxReportKeys+1), {strings.Repeat("a", maxReportBytes), "b"}} {
		refused(t, storeAt(t, Level), 0, trivetpb.Code_BAD_REQUEST, readReport(keys...))
	}
}

func TestReportsStayWithinTheWorkOfAnEntry(t *testing.T) {
	s := storeAt(t, Level)
	full := readReport(slices.Repeat([]string{"a"}, maxReportKeys)...)
	results := apply(t, s, &trivetpb.Entry{Commands: slices.Repeat([]*trivetpb.Command{full}, 100)})
	require.Equal(t, trivetpb.NewDeferral(), results[99].Problem)
	require.Less(t, s.Work(), uint64(EntryWork+maxReportKeys*lastReadWork))
}

func TestASnapshotCopiesNoPieceWhoseLastReadsHaveChanged(t *testing.T) {
	x := &series{t: t, s: New()}
	apply(t, x.s, settingsEntry(&trivetpb.Settings{Level: Level, HistoryRevisions: 1}))
	for i := range 500 {
		do(t, x.s, marked(putOp(pieceKey(i), "value")))
	}
	x.next()
	for i := range 2 {
		fine(t, x.s, 0, opCommand(putOp("other", fmt.Sprint(i))), readReport(pieceKey(100)))
		require.Greater(t, x.next(), 0.5)
		_, err := VerifySnapshot(bytes.NewReader(x.file))
		require.NoError(t, err)
	}
}

func TestSizeTimesAgeDoesNotOverflowAfterARevisionJump(t *testing.T) {
	s := storeAt(t, levels.LRU-1)
	fine(t, s, 0, quotaCommand("a/", 5000), opCommand(marked(sizedPut("a/large", 4096))), opCommand(marked(sizedPut("a/small", 200))))
	fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_Advance{Advance: &trivetpb.Advance{AtLeast: maxBackupRevision}}})
	for range 10 {
		do(t, s, putOp("other", ""))
	}
	fine(t, s, 0, opCommand(sizedPut("a/new", 800)))
	require.Equal(t, []string{"a/new", "a/small", "other"}, sorted(liveItems(s)))
}

// withLastRead has a key that was read after its last write.
func withLastRead(t testing.TB) *Store {
	s := storeAt(t, levels.Reads)
	fine(t, s, 0, opCommand(marked(putOp("a", "1"))), opCommand(marked(putOp("a", "2"))), opCommand(marked(putOp("b", ""))), readReport("a"))
	return s
}

func TestASnapshotWithAnInvalidLastReadIsRejected(t *testing.T) {
	for why, change := range map[string]func(older, newest *trivetpb.SnapshotVersion){
		"its last read":       func(_, newest *trivetpb.SnapshotVersion) { newest.ReadRevision++ },
		"before has a last":   func(older, _ *trivetpb.SnapshotVersion) { older.ReadRevision = 4 },
		"the state's hash is": func(_, newest *trivetpb.SnapshotVersion) { newest.ReadRevision = 0 },
	} {
		s := withLastRead(t)
		records := decodeRecords(t, rawRecords(t, view(t, s, 0)))
		change(records[1].GetVersion(), records[2].GetVersion())
		_, err := VerifySnapshot(bytes.NewReader(fileOf(t, encodeRecords(t, records))))
		require.ErrorContains(t, err, why)
	}
}
