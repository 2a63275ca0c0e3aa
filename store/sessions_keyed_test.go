package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/sessions"
)

// Keys from before the upgrade keep their charge, also in a snapshot, and every result is replayed intact.
func TestIdempotencyKeysKeepChargeAndResultAcrossUpgrade(t *testing.T) {
	s := storeAt(t, levels.CompactKeyed-1)
	fine(t, s, 1, opCommand(putOp("large", strings.Repeat("x", 2*sessions.MaxEncodedBytes))), opCommand(putOp("text", "x")), opCommand(putOp("k", "")))
	ops := []*trivetpb.Op{addOp("n", 1), getOp("large"), addOp("text", 1)}
	send := func(s *Store, round string, i int) *trivetpb.Result {
		op := ops[i]
		if op.GetGet() != nil {
			op = &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: []*trivetpb.Op{op, putOp("k", "")}}}}
		}
		return proto.CloneOf(at(t, s, 1, under(opCommand(op), fmt.Sprint(round, "\x00\x01", i), "request")))
	}
	first, charges := map[string][]*trivetpb.Result{}, map[string][]int64{}
	for _, round := range []string{"old", "new"} {
		for i := range ops {
			before := s.state.Shares[ledger.SharedKeyedBytes].Total()
			first[round] = append(first[round], send(s, round, i))
			charges[round] = append(charges[round], s.state.Shares[ledger.SharedKeyedBytes].Total()-before)
		}
		apply(t, s, levelEntry(levels.CompactKeyed))
	}
	require.EqualValues(t, 6+256+192+32, charges["old"][0])
	require.Less(t, charges["new"][0], charges["old"][0]/2)
	require.Equal(t, charges["old"][1:], charges["new"][1:], "large results and problems")
	again := restored(t, s)
	require.Equal(t, s.Stats(), again.Stats())
	for round, results := range first {
		for i, want := range results {
			want.Replayed = true
			require.True(t, proto.Equal(want, send(again, round, i)), "%s %d", round, i)
		}
	}
}
