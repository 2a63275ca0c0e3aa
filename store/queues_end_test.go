package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestExtendingRetentionKeepsDeadLettersPastTheirOldDeadline(t *testing.T) {
	const letters = 20
	survivors := func(level, retentionMS uint64) int {
		s := storeAt(t, level)
		do(t, s, settingOp(trivetpb.JobOp_RETAIN, 1000))
		for range letters {
			do(t, s, enqueueOp("q", "job", 0))
			nack := nackOf(receiveJobs(t, s, 1, 0).Jobs[0], "")
			nack.GetJob().Dead = true
			do(t, s, nack)
		}
		fine(t, s, 999, opCommand(settingOp(trivetpb.JobOp_RETAIN, retentionMS)))
		for range letters {
			fine(t, s, 1500, expireWith(1))
		}
		q, _ := restored(t, s).Queue("q")
		return int(q.Dead)
	}
	require.Equal(t, letters, survivors(Level, 0))
	require.Equal(t, letters, survivors(Level, 5000))
	require.Zero(t, survivors(Level, 1000))
	require.Less(t, survivors(9, 0), letters, "as on a released member")
}

func TestATransactionThatChangesAndDeletesAJobLeavesNoKey(t *testing.T) {
	for level, keys := range map[uint64]uint64{9: 2, 10: 0} {
		s := storeAt(t, level)
		scheduled := string(fine(t, s, 0, opCommand(enqueueOp("q", "job", 0)), opCommand(groupOp("ann", "job", 5000))).GetJob().Id)
		running := receiveJobs(t, s, 1, 0).Jobs[0]
		ops := []*trivetpb.Op{
			nackOf(running, "boom"), jobOp(trivetpb.JobOp_DELETE, "q", string(running.Id), ""),
			jobOp(trivetpb.JobOp_RETRY, "q", scheduled, ""), jobOp(trivetpb.JobOp_DELETE, "q", scheduled, ""),
		}
		before := s.Revision()
		require.NotNil(t, at(t, s, 0, opCommand(txnOp(append(ops, touchOp("missing"))...))).Problem)
		require.Equal(t, before, s.Revision())

		require.Equal(t, before+1, fine(t, s, 0, opCommand(txnOp(ops...))).Revision)
		require.Equal(t, keys, restored(t, s).Stats().Keys)
	}
}
