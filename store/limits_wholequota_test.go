package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func TestANewQuotaCountsIndexEntriesUnlessItDeclines(t *testing.T) {
	s := storeAt(t, levels.WholeQuotas-1)
	fine(t, s, 0, createIndex(indexSpec("n", "t/", false, "/n")), opCommand(putOp("t/a/1", `{"n":"1"}`)))
	fine(t, s, 0, quotaCommand("old/", 1000), eachCommand("olds/", 1000), quotaCommand("t/a/", 1000), quotaWithIndexes("u/a/", 1000, true))
	refused(t, s, 0, trivetpb.Code_BAD_REQUEST, eachCommand("u/", 1000))
	apply(t, s, levelEntry(levels.WholeQuotas))
	for _, c := range []*trivetpb.Command{
		quotaCommand("old/", 2000), eachCommand("olds/", 2000), quotaCommand("olds/a/", 1000),
		quotaCommand("new/", 1000), quotaWithIndexes("declines/", 1000, false), quotaCommand("declines/", 2000),
		eachCommand("t/", 500), quotaCommand("t/b/", 1000), countingIndexes(eachCommand("u/", 500), false),
	} {
		fine(t, s, 0, c)
		requireSound(t, s, true)
	}
	backup := storeAt(t, Level)
	apply(t, backup, &trivetpb.Entry{Commands: uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)})
	for _, s := range []*Store{s, restored(t, s), backup} {
		for prefix, want := range map[string]bool{
			"old/": false, "olds/a/": false, "olds/b/": false, "new/": true, "declines/": false, "t/a/": true, "t/b/": true, "t/c/": true, "u/a/": false,
		} {
			q, ok := view(t, s, 0).QuotaOf(prefix)
			require.True(t, ok, prefix)
			require.Equal(t, want, q.Indexes, prefix)
		}
		q, _ := view(t, s, 0).QuotaOf("t/a/")
		require.Equal(t, []uint64{1000, s.Stats().Bytes}, []uint64{q.LimitBytes, q.UsedBytes})
		require.NotZero(t, s.state.totals.indexBytes)
	}
}

func TestAChildQuotaThatIsSetAfterItsRemovalIsNew(t *testing.T) {
	for level, want := range map[uint64]bool{levels.WholeQuotas - 1: false, levels.WholeQuotas: true} {
		s := storeAt(t, level)
		fine(t, s, 0, countingIndexes(eachCommand("t/", 1000), false), quotaCommand("t/big/", 9000), eachCommand("t/", 0), eachCommand("t/", 1000))
		q, ok := view(t, s, 0).QuotaOf("t/big/")
		require.True(t, ok)
		require.Equal(t, want, q.Indexes, level)
	}
}

func TestAFullPrefixFailsNoIndexBuild(t *testing.T) {
	s := storeAt(t, levels.WholeQuotas-1)
	do(t, s, putOp("d/1", `{"n":"1","text":"long"}`), putOp("d/2", `{"n":"2"}`), putOp("d/3", `{"n":"3"}`))
	build := func() *index {
		fine(t, s, 0, createIndex(indexSpec("n", "d/", false, "/n")))
		return s.state.indexes.all[0]
	}
	fine(t, s, 0, quotaWithIndexes("d/", 200, true))
	require.Equal(t, trivetpb.SnapshotIndex_FAILED, build().state)
	info, _ := view(t, s, 0).Index("n")
	require.Contains(t, info.Error, `quota (the prefix "d/" holds`)

	apply(t, s, levelEntry(levels.WholeQuotas))
	info, _ = view(t, s, 0).Index("n")
	require.NotContains(t, info.Error, "the prefix", "its quota is no longer what to correct")
	require.Equal(t, trivetpb.SnapshotIndex_READY, build().state)
	s = restored(t, s)
	require.Equal(t, s.Stats().Bytes, s.state.limits.quotas[0].UsedBytes)
	require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, do(t, s, putOp("d/4", `{}`)).Problem.GetCode())
	for _, op := range []*trivetpb.Op{putOp("d/1", `{"n":"1"}`), putOp("d/1", `{"n":"4"}`), deleteOp("d/2")} {
		require.Nil(t, do(t, s, op).Problem)
		require.Greater(t, s.state.limits.quotas[0].UsedBytes, uint64(200))
	}
	requireSound(t, s, true)
}
