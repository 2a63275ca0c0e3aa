package trivetpb

import "slices"

// AppendPlain appends the bytes that MarshalVT returns, if the result is plain. A plain result is that of a put
// without Prev, of an add, or of a txn whose results are all plain; it has no problem or unknown fields, and is
// not replayed. For any other result, AppendPlain returns b and false.
func (x *Result) AppendPlain(b []byte) (out []byte, ok bool) {
	if !x.isPlain() {
		return b, false
	}
	size := x.SizeVT()
	out = slices.Grow(b, size)[:len(b)+size]
	_, _ = x.MarshalToSizedBufferVT(out[len(b):]) // cannot fail with a buffer of this size
	return out, true
}

func (x *Result) isPlain() bool {
	if x == nil || x.Problem != nil || x.Replayed || len(x.unknownFields) > 0 {
		return false
	}
	switch o := x.Result.(type) {
	case *Result_Put:
		return o.Put != nil && o.Put.Prev == nil && len(o.Put.unknownFields) == 0
	case *Result_Add:
		return o.Add != nil && len(o.Add.unknownFields) == 0
	case *Result_Txn:
		return o.Txn != nil && len(o.Txn.unknownFields) == 0 &&
			!slices.ContainsFunc(o.Txn.Results, func(r *Result) bool { return !r.isPlain() })
	}
	return false
}
