package sessions

import "trivet/internal/trivetpb"

// cloneResult copies a result that will be cached as a message. The original cannot be kept: the store recycles its
// memory, and the results of an entry share arrays, so an idle session's last result would pin about 100 KB.
func cloneResult(r *trivetpb.Result) *trivetpb.Result {
	kept := new(trivetpb.Result)
	copyResult(kept, r, new([]putMessages), 1)
	return kept
}

type putMessages struct {
	oneof trivetpb.Result_Put
	put   trivetpb.PutResult
}

// putsAtOnce is the most results of puts that copyResult allocates together.
const putsAtOnce = 64

// copyResult copies r into kept. left is an upper bound on the results still to copy, including r. A txn's
// results are allocated together, because thousands of small messages would be interleaved with the txn's new
// keys, and fragment the heap when they are dropped. spare has the unused rest of the last allocation.
func copyResult(kept, r *trivetpb.Result, spare *[]putMessages, left int) {
	kept.Revision, kept.Problem, kept.Result = r.Revision, r.Problem, r.Result
	switch o := r.Result.(type) {
	case *trivetpb.Result_Put:
		if len(*spare) == 0 {
			*spare = make([]putMessages, min(left, putsAtOnce))
		}
		out := &(*spare)[0]
		*spare = (*spare)[1:]
		out.put.Version, out.put.Created, out.put.Prev = o.Put.Version, o.Put.Created, o.Put.Prev
		out.oneof.Put, kept.Result = &out.put, &out.oneof
	case *trivetpb.Result_Add:
		kept.Result = &trivetpb.Result_Add{Add: &trivetpb.AddResult{Value: o.Add.Value}}
	case *trivetpb.Result_Txn:
		n := len(o.Txn.Results)
		each, results := make([]trivetpb.Result, n), make([]*trivetpb.Result, n)
		for i, r := range o.Txn.Results {
			results[i] = &each[i]
			copyResult(results[i], r, spare, n-i)
		}
		kept.Result = &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Succeeded: o.Txn.Succeeded, Results: results}}
	}
}
