package client

import (
	"slices"
	"strconv"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// Tx.Get replays the buffered steps of a key, and must get the value or the error that the member will. The
// member's rules are part of the state machine, so they do not change.

// replay returns the value of a key after a step, given its value before. nil stands for a missing key.
func (op *Op) replay(value []byte) ([]byte, *trivetpb.Problem) {
	switch op.kind {
	case opPut:
		return append([]byte{}, op.value...), nil
	case opDelete:
		return nil, nil
	case opAdd:
		return replayAdd(value, op)
	case opPatch:
		return replayPatch(value, op.message.GetPatch())
	}
	return value, nil
}

func replayAdd(value []byte, op *Op) ([]byte, *trivetpb.Problem) {
	n, _ := strconv.ParseInt(string(value), 10, 64)
	if value != nil && strconv.FormatInt(n, 10) != string(value) {
		return nil, trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "the key's value is not the decimal text of a 64-bit integer")
	}
	return boundedSum(n, op.delta, op.min, op.max)
}

func replayPatch(value []byte, patch *trivetpb.PatchOp) ([]byte, *trivetpb.Problem) {
	var doc, merge jsondoc.Document
	if p := checkPatch(patch); p != nil {
		return nil, p
	}
	if value == nil {
		return nil, trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist; create the document with a put")
	}
	if !doc.Parse(value) {
		return nil, trivetpb.Problemf(trivetpb.Code_NOT_A_DOCUMENT, "the key's value is not %s", jsondoc.ValidJSON)
	}
	if merge.Parse(patch.Merge) {
		if fault := jsondoc.TargetFault(value); fault != "" {
			return nil, trivetpb.Problemf(trivetpb.Code_NOT_A_DOCUMENT, "%s", fault)
		}
		doc.Parse(doc.Merge(&merge)) // the merge of valid documents is valid
	}
	sums := make([]jsondoc.Assignment, len(patch.Add))
	for i, add := range patch.Add {
		field, _ := jsondoc.ParsePointer(add.Field)
		if !doc.CanSet(field) {
			return nil, trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "the parent of field %q is missing or is not an object", add.Field)
		}
		text := doc.Get(field)
		n, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil && text != nil && !jsondoc.IsNull(text) {
			return nil, trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "field %q is not a 64-bit integer", add.Field)
		}
		sum, p := boundedSum(n, add.Delta, add.Min, add.Max)
		if p != nil {
			p.Detail = "field " + strconv.Quote(add.Field) + ": " + p.Detail
			return nil, p
		}
		sums[i] = jsondoc.Assignment{Field: field, Value: sum}
	}
	return doc.Set(sums), nil
}

// checkPatch refuses a patch that could not be applied to any document.
func checkPatch(patch *trivetpb.PatchOp) *trivetpb.Problem {
	switch merges := len(patch.Merge) > 0; {
	case !merges && len(patch.Add) == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the patch is empty")
	case merges && !jsondoc.Valid(patch.Merge):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the merge patch is not %s", jsondoc.ValidJSON)
	case merges && jsondoc.PatchFault(patch.Merge) != "":
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%s", jsondoc.PatchFault(patch.Merge))
	}
	for i, add := range patch.Add {
		if field, _ := jsondoc.ParsePointer(add.Field); len(field) == 0 {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `field %q is not a JSON Pointer such as "/price"`, add.Field)
		}
		if slices.ContainsFunc(patch.Add[:i], func(other *trivetpb.Increment) bool { return other.Field == add.Field }) {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "field %q is incremented twice", add.Field)
		}
	}
	return nil
}

// boundedSum returns n+delta in decimal, subject to the bounds of [Min] and [Max].
func boundedSum(n, delta int64, lower, upper *int64) ([]byte, *trivetpb.Problem) {
	var p *trivetpb.Problem
	switch sum := n + delta; {
	case lower != nil && upper != nil && *lower > *upper:
		return nil, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "min (%d) is greater than max (%d)", *lower, *upper)
	case delta > 0 && sum < n, delta < 0 && sum > n:
		return nil, trivetpb.Problemf(trivetpb.Code_OVERFLOW, "%d%+d is out of the range of a 64-bit integer", n, delta)
	case delta < 0 && lower != nil && sum < *lower:
		p = trivetpb.Problemf(trivetpb.Code_OUT_OF_BOUNDS, "%d%+d is below the minimum of %d", n, delta, *lower)
	case delta > 0 && upper != nil && sum > *upper:
		p = trivetpb.Problemf(trivetpb.Code_OUT_OF_BOUNDS, "%d%+d is above the maximum of %d", n, delta, *upper)
	default:
		return strconv.AppendInt(nil, sum, 10), nil
	}
	p.Value = n
	return nil, p
}
