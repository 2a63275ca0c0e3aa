package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func storeAt(t testing.TB, level uint64) *Store {
	s := New()
	apply(t, s, levelEntry(level))
	return s
}

func documentOf(bytes int) string { return `{"n":0,"pad":"` + strings.Repeat("x", bytes) + `"}` }

func TestAnEntryOverItsWorkBudgetDefersOnlyExpensiveCommands(t *testing.T) {
	increment := &trivetpb.Increment{Field: "/n", Delta: 1}
	for name, expensive := range map[string]*trivetpb.Op{
		"increment":    patchOp("medium", "", increment),
		"merge":        txnOp(putOp("undone", ""), patchOp("medium", `{"a":1}`)),
		"comparison":   ifOp(fieldCompare("medium", "/n", trivetpb.Compare_EQUAL, "0")),
		"range delete": deleteRangeOp("d/", "d0"),
	} {
		for _, level := range []uint64{levels.Work - 1, levels.Work} {
			s := storeAt(t, level)
			do(t, s, putOp("large", documentOf(1_000_000)), putOp("medium", documentOf(10_000)), putOp("small", documentOf(500)))
			for i := range 100 {
				do(t, s, putOp(fmt.Sprint("d/", i), "{}"))
			}
			e := entryOf(0, patchOp("large", "", increment), expensive, patchOp("small", "", increment), putOp("small", documentOf(100_000)))
			e.Commands[1].IdempotencyKey, e.Commands[1].Fingerprint = []byte("k"), make([]byte, FingerprintBytes)
			for i, r := range apply(t, s, e) {
				if i == 1 && level == levels.Work {
					require.True(t, r.Problem.IsDeferral(), name)
					require.EqualValues(t, 103, s.Stats().Keys, name)
				} else {
					require.Nil(t, r.Problem, "%s at level %d", name, level)
				}
			}
			require.Greater(t, s.Work(), uint64(EntryWork), "work counts toward snapshots at every level")
			require.Equal(t, level < levels.Work, fine(t, s, 0, e.Commands[1]).Replayed, name)
		}
	}
}

func TestIndexMaintenanceCountsTowardTheWorkBudget(t *testing.T) {
	const keys = 100
	s := storeAt(t, levels.Work)
	do(t, s, putOp("plain", documentOf(1000)))
	require.Zero(t, s.Work())
	fine(t, s, 0, createIndex(indexSpec("pad", "d/", false, "/pad")))
	for i := range keys {
		do(t, s, putOp(fmt.Sprint("d/", i), documentOf(1000)))
		require.Greater(t, s.Work(), indexWork+documentWork(1000, 1, 1))
	}
	refused(t, s, 0, trivetpb.Code_KEY_NOT_FOUND, opCommand(txnOp(deleteRangeOp("d/", "d0"), patchOp("missing", "{}"))))
	aborted := s.Work()
	requireDerivedSound(t, s.state)
	do(t, s, deleteRangeOp("d/", "d0"))
	require.Equal(t, aborted+keys*(indexWork+documentWork(len(documentOf(1000)), 1, 1)), s.Work(), "an aborted delete does not touch the index")
	requireDerivedSound(t, s.state)
}

// Such a command is small, so the size of an entry does not limit how much it hashes.
func TestRewritingAKeptValueCountsTowardTheWorkBudget(t *testing.T) {
	keep := putOp("large", "")
	keep.GetPut().KeepValue = true
	for _, level := range []uint64{levels.KeptValues - 1, levels.KeptValues} {
		s, e := storeAt(t, level), &trivetpb.Entry{}
		do(t, s, putOp("large", documentOf(1<<20)))
		for range 600 {
			e.Commands = append(e.Commands, opCommand(keep))
		}
		results := apply(t, s, e)
		require.Nil(t, results[0].Problem)
		require.Equal(t, level == levels.KeptValues, results[len(results)-1].Problem.IsDeferral())
		require.Nil(t, do(t, s, touchFor("large", 5000)).Problem)
		require.Equal(t, level == levels.KeptValues, s.Work() > lightWork)
	}
}
