package client

import "trivet/trivetpb"

// txnMessages are the protobuf messages that the result of a txn is decoded into. That of two puts
// takes nine, so a call keeps them (call.txn).
type txnMessages struct {
	oneof   trivetpb.Result_Txn
	result  trivetpb.TxnResult
	results [keptTxnOps]resultMessages
}

// keptTxnOps is how many results are kept. A larger txn allocates the rest.
const keptTxnOps = 4

type resultMessages struct {
	result   trivetpb.Result
	oneofPut trivetpb.Result_Put
	put      trivetpb.PutResult
}

// txnMessages returns the call's messages.
func (a *call) txnMessages() *txnMessages {
	if a.txn == nil {
		a.txn = &txnMessages{}
	}
	return a.txn
}

// forget drops everything that belongs to the caller.
func (m *txnMessages) forget() {
	results := m.result.Results
	clear(m.results[:min(len(results)+1, keptTxnOps)]) // one more may have been begun
	clear(results)
	if m.result.Results = nil; cap(results) <= 2*keptTxnOps {
		m.result.Results = results[:0]
	}
}

// decodeTxn decodes the result of a successful txn; nil if it is malformed. If it has any field
// that a server of this version does not send, the generated decoder does the work.
func (a *call) decodeTxn(data []byte) *trivetpb.Result {
	m, res := a.txnMessages(), &a.messages.result
	m.forget() // an earlier attempt
	m.result.Succeeded = false
	m.oneof.Txn, res.Result = &m.result, &m.oneof
	for rest := data; len(rest) > 0; {
		field, number, content, behind, ok := protoField(rest)
		rest = behind
		switch {
		case !ok:
			return nil
		case field == 1 && content == nil: // Result.revision
			res.Revision = number
		case field == 8 && content != nil && m.decode(content): // Result.txn
		case field == 12 && content == nil: // Result.replayed
			res.Replayed = number != 0
		default:
			other := &trivetpb.Result{}
			if other.UnmarshalVT(data) != nil {
				return nil
			}
			return other
		}
	}
	return res
}

// decode decodes a TxnResult, after what was decoded before. It returns false if the result is
// malformed, or if the generated decoder must decode it.
func (m *txnMessages) decode(data []byte) bool {
	for len(data) > 0 {
		field, number, content, rest, ok := protoField(data)
		data = rest
		switch {
		case !ok:
			return false
		case field == 1 && content == nil: // TxnResult.succeeded
			m.result.Succeeded = number != 0
		case field == 2 && content != nil: // TxnResult.results
			r := m.next()
			if !decodePlainPut(content, &r.result, &r.oneofPut, &r.put) && r.result.UnmarshalVT(content) != nil {
				return false
			}
			m.result.Results = append(m.result.Results, &r.result)
		default:
			return false
		}
	}
	return true
}

// next returns the messages for the next result.
func (m *txnMessages) next() *resultMessages {
	i := len(m.result.Results)
	if i >= len(m.results) {
		return &resultMessages{}
	}
	m.results[i] = resultMessages{}
	return &m.results[i]
}
