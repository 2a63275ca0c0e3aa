package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

func quotaCommand(prefix string, limit uint64) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_QuotaSet{QuotaSet: &trivetpb.QuotaSet{Prefix: []byte(prefix), LimitBytes: limit}}}
}

func applyQuota(t *testing.T, s *Store, prefix string, limit uint64) *trivetpb.Problem {
	return apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{quotaCommand(prefix, limit)}})[0].Problem
}

func TestFullPrefixQuotaRejectsOnlyGrowth(t *testing.T) {
	s := New()
	apply(t, s, quotaEntry(Level, 0))
	try := func(op *trivetpb.Op) *trivetpb.Problem { return apply(t, s, entryOf(0, op))[0].Problem }
	const item = uint64(len("a/1") + len("xx") + itemOverheadBytes)
	require.Nil(t, applyQuota(t, s, "a/", 2*item))
	require.Nil(t, applyQuota(t, s, "a/3", 100*item))
	require.Nil(t, try(txnOp(putOp("a/1", "xx"), putOp("a/2", "xx"))))
	for _, op := range []*trivetpb.Op{putOp("a/1", "xxx"), addOp("a/3", 1), txnOp(putOp("b", ""), txnOp(putOp("a/3", "")))} {
		p := try(op)
		require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.GetCode())
		require.Contains(t, p.Detail, `"a/"`)
	}
	require.Nil(t, applyQuota(t, s, "a/", item))
	for _, op := range []*trivetpb.Op{
		putOp("b", "other"), putOp("a/1", "yy"), putOp("a/1", "y"), txnOp(putOp("a/3", "xx"), deleteOp("a/2")), deleteRangeOp("a/", "a0"), putOp("a/4", "xx"),
	} {
		require.Nil(t, try(op), "%v", op)
	}
	require.NotNil(t, try(putOp("a/5", "")))
	require.Nil(t, applyQuota(t, s, "a/", 0))
	require.Nil(t, try(putOp("a/5", "")))

	require.Nil(t, try(enqueueOp("q", "job", 0)))
	require.Nil(t, applyQuota(t, s, "queues/q/", 1))
	require.NotNil(t, try(enqueueOp("q", "job", 0)))
	require.Nil(t, try(enqueueOp("q2", "job", 0)))
	for _, action := range []trivetpb.JobOp_Action{trivetpb.JobOp_NACK, trivetpb.JobOp_ACK} {
		j := receiveJobs(t, s, 1, 0).Jobs[0]
		require.Nil(t, try(txnOp(jobOp(action, "q", string(j.Id), string(j.Receipt)), putOp("b", "done"))))
	}
	require.Zero(t, s.state.limits.quotas[1].UsedBytes)
}

func TestPrefixUsageIsExactAcrossCountingSnapshotsAndRestores(t *testing.T) {
	s, random := New(), rand.New(rand.NewPCG(1, 2))
	apply(t, s, quotaEntry(Level, 0))
	const keys = 5 * countStepKeys / 2
	key := func(i int) string { return fmt.Sprintf("a/%05d", i) }
	ops := []*trivetpb.Op{putOp("a", "outside"), putOp("a0", "outside")}
	for i := range keys {
		ops = append(ops, putOp(key(i), "text"))
	}
	apply(t, s, entryOf(0, ops...))
	requireExact := func(s *Store) {
		want, v := PrefixQuota{Prefix: "a/", LimitBytes: 1 << 30, Indexes: true}, view(t, s, 0)
		for key, value := range contents(v) {
			want.UsedBytes += cast.Bit(strings.HasPrefix(key, "a/")) * uint64(len(key)+len(value)+itemOverheadBytes)
		}
		require.Equal(t, []PrefixQuota{want}, v.PrefixQuotas())
	}
	before := s.Stats().Hash
	require.Nil(t, applyQuota(t, s, "a/", 1<<30))
	require.NotEqual(t, before, s.Stats().Hash)
	var file bytes.Buffer
	for range 2 {
		require.Zero(t, s.state.nextDeadline(), "the leader continues the count at once")
		apply(t, s, entryOf(0, putOp(s.state.limits.quotas[0].uncounted, "at the boundary")))
		for range 100 {
			put, del := putOp(key(random.IntN(keys)), strings.Repeat("x", random.IntN(9))), deleteOp(key(random.IntN(keys)))
			apply(t, s, entryOf(0, txnOp(put, del, addOp("a", 1)), put, del)) // the transaction is undone
		}
		file.Reset()
		require.NoError(t, view(t, s, 0).WriteSnapshot(&file))
		stats := s.Stats()
		require.NoError(t, s.Restore(bytes.NewReader(file.Bytes())))
		require.Equal(t, stats, s.Stats())
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expireWith(firstCountWork)}})
	}
	requireExact(s)

	other := New()
	apply(t, other, quotaEntry(Level, 0))
	restoreFile(t, other, 0, file.Bytes())
	requireExact(other)

	s.state.limits.quotas[0].UsedBytes++
	file.Reset()
	require.NoError(t, view(t, s, 0).WriteSnapshot(&file))
	require.ErrorIs(t, New().Restore(&file), ErrSnapshotCorrupt)
}

func TestPrefixQuotasAreBoundedAndNeedTheirLevel(t *testing.T) {
	s := New()
	apply(t, s, quotaEntry(levels.PrefixQuotas-1, 0))
	require.Contains(t, applyQuota(t, s, "a/", 1).GetDetail(), prefixQuotasFeature)
	apply(t, s, quotaEntry(Level, 0))
	for _, prefix := range []string{"", "\xff", strings.Repeat("k", MaxKeyBytes+1)} {
		require.Equal(t, trivetpb.Code_BAD_REQUEST, applyQuota(t, s, prefix, 1).GetCode())
	}
	for i := range MaxPrefixQuotas {
		require.Nil(t, applyQuota(t, s, fmt.Sprint(i), 1))
	}
	require.Contains(t, applyQuota(t, s, "a/", 1).GetDetail(), "maximum of 64")
	require.Nil(t, applyQuota(t, s, "0", 2))
}
