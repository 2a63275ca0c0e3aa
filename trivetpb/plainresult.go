package trivetpb

import (
	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/protoout"
)

// The fields of plain results, by their numbers in trivet.proto.
const (
	resultRevision, resultPut, resultAdd, resultTxn = 1, 3, 7, 8

	putVersion, putCreated   = 1, 2
	addValue                 = 1
	txnSucceeded, txnResults = 1, 2
)

// AppendPlain appends the bytes that MarshalVT returns, in one pass, if the result is plain. That is the result of a put without Prev, of an add, or
// of a txn with only such operations, unless it is a problem or a repeat. For any other result ok is false, and out has the length of b.
// x must not be nil.
func (x *Result) AppendPlain(b []byte) (out []byte, ok bool) {
	if x.Problem != nil || x.Replayed || len(x.unknownFields) > 0 {
		return b, false
	}
	out = protoout.Uint(b, resultRevision, x.Revision)
	var start protoout.Opened
	switch o := x.Result.(type) {
	case *Result_Put:
		if put := o.Put; put != nil && put.Prev == nil && len(put.unknownFields) == 0 {
			out, start = protoout.Open(out, resultPut, 0)
			out, ok = protoout.Bool(protoout.Uint(out, putVersion, put.Version), putCreated, put.Created), true
		}
	case *Result_Add:
		if add := o.Add; add != nil && len(add.unknownFields) == 0 {
			out, start = protoout.Open(out, resultAdd, 0)
			out, ok = protoout.Uint(out, addValue, protowire.EncodeZigZag(add.Value)), true
		}
	case *Result_Txn:
		if txn := o.Txn; txn != nil && len(txn.unknownFields) == 0 {
			out, start = protoout.Open(out, resultTxn, 0)
			out, ok = txn.appendPlain(out)
		}
	}
	if !ok {
		return out[:len(b)], false
	}
	return protoout.Close(out, start), true
}

func (x *TxnResult) appendPlain(b []byte) (_ []byte, ok bool) {
	b = protoout.Bool(b, txnSucceeded, x.Succeeded)
	for _, r := range x.Results {
		if r == nil {
			return b, false
		}
		var start protoout.Opened
		b, start = protoout.Open(b, txnResults, 0)
		if b, ok = r.AppendPlain(b); !ok {
			return b, false
		}
		b = protoout.Close(b, start)
	}
	return b, true
}
