package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/sessions"
)

// nestedResult returns a deeply nested txn result. Each txn adds two levels of messages.
func nestedResult(txns int) *trivetpb.Result {
	nested := &trivetpb.Result{}
	for range txns {
		nested = &trivetpb.Result{Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Results: []*trivetpb.Result{nested}}}}
	}
	return nested
}

// withCachedResult returns a snapshot of the given level, in which an idempotency key has the result.
func withCachedResult(t *testing.T, level uint64, result *trivetpb.Result) []byte {
	t.Helper()
	s := New()
	apply(t, s, levelEntry(level))
	at(t, s, 1, opCommand(putOp("k", "v")))
	require.Empty(t, s.state.sessions.Loader(sessions.Keep{KeyedResults: true}).AddResult(&trivetpb.SnapshotAnswer{
		IdempotencyKey: []byte("once"), Fingerprint: make([]byte, FingerprintBytes), DeadlineMs: 1 + IdempotencyMS, Result: result,
	}))
	return snapshotOf(t, s).Bytes()
}

// A backup with deeply nested results is rejected, because decoding them could overflow the stack. Below
// levels.Bounded, the first releases restore it, so all members must. Snapshots of that state must then stay
// readable at later levels.
func TestBackupWithADeeplyNestedResultIsRefusedFromLevelBounded(t *testing.T) {
	for _, level := range []uint64{0, 1, levels.Bounded} {
		file := withCachedResult(t, min(level, 1), nestedResult(60))
		_, err := New().CheckBackup(bytes.NewReader(file), 0)
		require.ErrorIs(t, err, ErrSnapshotCorrupt)
		require.ErrorIs(t, err, trivetpb.ErrTooDeep)

		s := New()
		apply(t, s, levelEntry(level))
		at(t, s, 1, restoreChunk(1, 0, file))
		r := at(t, s, 1, restoreCommit(1, uint64(len(file))))
		if level == levels.Bounded {
			require.Equal(t, trivetpb.Code_BAD_REQUEST, r.Problem.GetCode())
			continue
		}
		require.Nil(t, r.Problem)
		restored(t, s)
		apply(t, s, levelEntry(levels.Bounded))
		restored(t, s)
	}
	require.ErrorIs(t, New().Restore(bytes.NewReader(withCachedResult(t, 0, nestedResult(60_000)))), trivetpb.ErrTooDeep)
}

// A txn inside a txn is always refused with the same text, however deep it is, and stops no member.
func TestANestedTxnInTheLogIsRefused(t *testing.T) {
	var d trivetpb.Decoder
	op := txnOp(putOp("k", "v"))
	var details []string
	for depth := 1; depth < 200; depth++ {
		op = txnOp(op)
		data, err := entryOf(1, op).MarshalVT()
		require.NoError(t, err)
		e, err := d.Entry(data)
		require.NoError(t, err)
		s := New()
		r := apply(t, s, e)
		require.Equal(t, trivetpb.Code_BAD_REQUEST, r[0].GetProblem().GetCode())
		details = append(details, r[0].Problem.Detail)
		require.Equal(t, details[0], details[depth-1])
		d.Reset()
	}
	require.Equal(t, "then[0]: a txn cannot hold a txn", details[0])
}
