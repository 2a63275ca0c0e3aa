package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// periodsOf returns a transaction with each operation that has the TTL of a key or the delay of a job.
func periodsOf(ms uint64, running *trivetpb.Job) *trivetpb.Op {
	add, nack := addOp("added", 1), nackOf(running, "")
	add.GetAdd().TtlMs, nack.GetJob().DelayMs = ms, ms
	return txnOp(ttlPut("put", "", ms), add, touchFor("touched", ms), txnOp(enqueueOp("q", "job", ms), nack))
}

func storeWithRunningJob(t *testing.T, level uint64) (*Store, *trivetpb.Job) {
	s := storeAt(t, level)
	do(t, s, putOp("touched", ""), enqueueOp("q", "job", 0))
	return s, receiveJobs(t, s, 1, 0).Jobs[0]
}

func TestShortTTLsAndDelaysEndOnTimeAlsoInSnapshotsAndBackups(t *testing.T) {
	s, running := storeWithRunningJob(t, levels.ShortTTLs)
	op := periodsOf(100, running)
	require.False(t, NeedsRewrite(op, s.Level()))
	fine(t, s, 0, opCommand(op))
	file, fromBackup := snapshotOf(t, s).Bytes(), storeAt(t, levels.ShortTTLs)
	_, err := VerifySnapshot(bytes.NewReader(file))
	require.NoError(t, err)
	restoreFile(t, fromBackup, 0, file)
	for _, s := range []*Store{restored(t, s), fromBackup, s} {
		for _, clockMS := range []uint64{99, 100} {
			fine(t, s, clockMS, expire())
			for _, key := range []string{"put", "added", "touched"} {
				_, exists := liveItems(s)[key]
				require.Equal(t, clockMS < 100, exists, "%s at %d ms", key, clockMS)
			}
			q, _ := s.Queue("q")
			require.Equal(t, clockMS/100*2, q.Ready, "at %d ms", clockMS)
		}
	}
}

func TestShortTTLsAndDelaysAreRoundedUpForALevelThatRefusesThem(t *testing.T) {
	s, running := storeWithRunningJob(t, levels.ShortTTLs-1)
	op := periodsOf(999, running)
	for _, inner := range append(op.GetTxn().Then[:3:3], op.GetTxn().Then[3].GetTxn().Then...) {
		require.True(t, NeedsRewrite(inner, s.Level()), "%v", inner)
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(inner))
	}
	RewriteForLog(op, s.Level())
	require.True(t, proto.Equal(periodsOf(1000, running), op), "%v", op)
	fine(t, s, 0, opCommand(op))
}

func TestOtherTTLsKeepTheirMinimum(t *testing.T) {
	s := storeAt(t, Level)
	for _, c := range []*trivetpb.Command{
		grant(999), acquire("lock", "", 999, 0), openSession(999, false),
		opCommand(settingOp(trivetpb.JobOp_RETAIN, 999)), opCommand(receiveOp(&trivetpb.ReceiveOp{Queue: []byte("q"), VisibilityMs: 999})),
	} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c)
	}
}

func TestOnlyAClientsOperationMayHaveTheEndOfATTL(t *testing.T) {
	put := ttlPut("k", "", 5000)
	put.GetPut().TtlEndsAtMs = 9000
	op := txnOp(put)
	require.Nil(t, Check(op, Limits{}))
	require.NotNil(t, CheckCommand(opCommand(op), Limits{}))
	require.NotNil(t, CheckRewritten(op))
	refused(t, storeAt(t, Level), 0, trivetpb.Code_BAD_REQUEST, opCommand(op))

	RewriteForLog(op, Level)
	require.Nil(t, CheckRewritten(op))
	require.Equal(t, []uint64{9000, 0}, []uint64{put.GetPut().ExpiresAtMs, put.GetPut().TtlEndsAtMs})
	fine(t, storeAt(t, Level), 0, opCommand(op))
}
