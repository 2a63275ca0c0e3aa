package trivetpb

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

// nested encodes nested messages of at most size bytes, cycling through the fields from the inside out. It also
// returns the number of messages.
func nested(size int, fields ...protowire.Number) (data []byte, depth int) {
	b := make([]byte, size)
	at := size
	for {
		var heads []byte
		for _, f := range fields {
			head := protowire.AppendVarint(protowire.AppendTag(nil, f, protowire.BytesType), uint64(size-at+len(heads)))
			heads = append(head, heads...)
		}
		if len(heads) > at {
			return b[at:], depth
		}
		at -= len(heads)
		copy(b[at:], heads)
		depth += len(fields)
	}
}

func field1(n protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), content)
}

// No input may overflow a decoder's stack. Each of these would without the depth limit.
func TestDecodersRejectDeepNesting(t *testing.T) {
	const size = 8 << 20
	op, depth := nested(size, numberOf(txnThen), numberOf(opTxn))
	require.Greater(t, depth, 1_000_000)
	result, _ := nested(size, 2, 8) // TxnResult.results, Result.txn
	for name, err := range map[string]error{
		"op":     (&Op{}).UnmarshalVT(op),
		"batch":  (&BatchRequest{}).UnmarshalVT(field1(numberOf(batchOp), field1(numberOf(batchOpOp), op))),
		"result": (&Result{}).UnmarshalVT(result),
		"answer": (&BatchResponse{}).UnmarshalVT(field1(2, result)),
		"record": (&SnapshotRecord{}).UnmarshalVT(field1(8, field1(6, result))),
	} {
		require.ErrorIs(t, err, ErrTooDeep, name)
	}
	var d Decoder
	_, err := d.Batch(field1(numberOf(batchOp), field1(numberOf(batchOpOp), op)))
	require.ErrorIs(t, err, ErrTooDeep)
}

// A decoding error in the log would stop a member permanently. So an entry with a too deeply nested txn is
// decoded as far as the state machine reads it.
func TestDeeplyNestedLogEntryStillDecodes(t *testing.T) {
	deep, _ := nested(4<<20, numberOf(txnThen), numberOf(opTxn))
	data := field1(numberOf(entryCommand), field1(numberOf(commandOp), deep))
	good := encoded(t, &Entry{Commands: []*Command{{Command: &Command_Op{Op: put("k", "v")}}}})
	for _, data := range [][]byte{
		bytes.Join([][]byte{data, good}, nil),
		// The same when the generated decoder handles the whole entry.
		bytes.Join([][]byte{data, good, protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)}, nil),
	} {
		var d Decoder
		e, err := d.Entry(data)
		require.NoError(t, err)
		require.Len(t, e.Commands, 2)
		require.NotNil(t, e.Commands[0].GetOp().GetTxn().Then[0].GetTxn().Then[0].GetTxn())
		require.Equal(t, "v", string(e.Commands[1].GetOp().GetPut().Value))
	}
}

// The deepest valid message fits the limit: a txn result with items, in a snapshot record.
func TestValidMessagesFitDepthLimit(t *testing.T) {
	item := &Result{Result: &Result_Delete{Delete: &DeleteResult{Prev: []*Item{{Key: []byte("k")}}}}}
	txn := &Result{Result: &Result_Txn{Txn: &TxnResult{Results: []*Result{item}}}}
	record := &SnapshotRecord{Record: &SnapshotRecord_Answer{Answer: &SnapshotAnswer{Result: txn}}}
	require.NoError(t, (&SnapshotRecord{}).UnmarshalVT(encoded(t, record)))
}
