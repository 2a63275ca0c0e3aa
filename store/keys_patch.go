package store

import (
	"cmp"
	"slices"
	"strconv"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// Limits of documents. Apply enforces them, so they must never change.
const (
	// maxIncrements is the maximum number of increments in a patch.
	maxIncrements = 16
	// maxFieldBytes is the maximum length of a JSON Pointer.
	maxFieldBytes = 1024
	// parsedAsKey is the number of parsed bytes that a command's budget counts as one visited key.
	parsedAsKey = 16
)

// LimitPatches records the value limit in every patch of an operation. Only the state machine knows
// how large a patched document becomes, and all members must apply the same limit.
func LimitPatches(op *trivetpb.Op, l Limits) {
	if patch := op.GetPatch(); patch != nil {
		patch.MaxValueBytes = uint32(l.withDefaults().MaxValueBytes)
	}
	for _, ops := range [...][]*trivetpb.Op{op.GetTxn().GetThen(), op.GetTxn().GetElse()} {
		for _, inner := range ops {
			LimitPatches(inner, l)
		}
	}
}

// patch merges a patch into a document, then applies the increments.
func (a *applier) patch(op *trivetpb.PatchOp, result *trivetpb.Result) *trivetpb.Problem {
	key := cast.String(op.Key)
	c := a.keys.table.Find(key)
	old := a.keys.stepped.head(key, c)
	if p := cmp.Or(a.writable(key, c), checkPrecondition(op.Precondition, old)); p != nil {
		return p
	}
	if !old.Live() {
		return trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist; create the document with a put")
	}
	value, patched := old.Bytes(), &trivetpb.PatchResult{}
	var p *trivetpb.Problem
	var merge jsondoc.Document
	if len(op.Merge) > 0 {
		if p = cmp.Or(a.parse(&a.document, value), a.parse(&merge, op.Merge)); p != nil {
			return p
		}
		if fault := jsondoc.TargetFault(value); fault != "" && a.Settings.Level >= levels.MergeTargets {
			return trivetpb.Problemf(trivetpb.Code_NOT_A_DOCUMENT, "%s", fault)
		}
		value = a.document.Merge(&merge)
	}
	if len(op.Add) > 0 {
		if value, patched.Sums, p = a.increment(value, op.Add); p != nil {
			return p
		}
	}
	if limit := cmp.Or(int(op.MaxValueBytes), DefaultMaxValueBytes); len(value) > max(limit, old.ValueLen()) {
		return tooLarge(limit, "the patched document would have %d bytes; the maximum is %d", len(value))
	}
	a.indexes.beginPatch(op, &merge)
	patched.Version = a.writeStep(key, c, owned(value), old.Lease(), old.Evictable()).Number()
	a.indexes.endPatch()
	result.Result = &trivetpb.Result_Patch{Patch: patched}
	return nil
}

// parse parses a document at the expense of the command's budget.
func (a *applier) parse(d *jsondoc.Document, text []byte) *trivetpb.Problem {
	a.budget.charge(documentWork(len(text), 1, 0))
	if !a.budget.walk(uint64(len(text)) / parsedAsKey) {
		return a.budget.checkExhausted()
	}
	if !d.Parse(text) {
		return trivetpb.Problemf(trivetpb.Code_NOT_A_DOCUMENT, "the key's value is not %s", jsondoc.ValidJSON)
	}
	return nil
}

func (a *applier) increment(value []byte, add []*trivetpb.Increment) (_ []byte, sums []int64, _ *trivetpb.Problem) {
	d := &a.document
	a.budget.charge(documentWork(len(value), 0, 2*len(add)))
	if p := a.parse(d, value); p != nil {
		return nil, nil, p
	}
	assignments := make([]jsondoc.Assignment, len(add))
	for i, inc := range add {
		field, _ := jsondoc.ParsePointer(inc.Field)
		if !d.CanSet(field) {
			return nil, nil, trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "the parent of field %q is missing or is not an object", inc.Field)
		}
		var n int64
		if text := d.Get(field); text != nil && (a.Settings.Level < levels.Documents || !jsondoc.IsNull(text)) {
			var err error
			if n, err = strconv.ParseInt(cast.String(text), 10, 64); err != nil {
				return nil, nil, trivetpb.Problemf(trivetpb.Code_NOT_A_NUMBER, "field %q is not a 64-bit integer", inc.Field)
			}
		}
		sum, p := boundedSum(n, inc.Delta, inc.Min, inc.Max)
		if p != nil {
			p.Detail = "field " + strconv.Quote(inc.Field) + ": " + p.Detail
			return nil, nil, p
		}
		sums = append(sums, sum)
		assignments[i] = jsondoc.Assignment{Field: field, Value: strconv.AppendInt(nil, sum, 10)}
	}
	return d.Set(assignments), sums, nil
}

func checkPatch(op *trivetpb.PatchOp, l bounds) *trivetpb.Problem {
	switch {
	case len(op.Merge) == 0 && len(op.Add) == 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a patch needs a merge patch or increments")
	case len(op.Merge) > l.MaxValueBytes:
		return tooLarge(l.MaxValueBytes, "the merge patch has %d bytes; the maximum is %d", len(op.Merge))
	case len(op.Add) > maxIncrements:
		return tooLarge(maxIncrements, "the patch has %d increments; the maximum is %d", len(op.Add))
	case uint64(op.MaxValueBytes) > uint64(l.MaxValueBytes):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "max_value_bytes exceeds the limit of %d", l.MaxValueBytes)
	case len(op.Merge) > 0 && !jsondoc.Valid(op.Merge):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the merge patch is not %s", jsondoc.ValidJSON)
	case len(op.Merge) > 0 && l.objectPatches && jsondoc.PatchFault(op.Merge) != "":
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%s", jsondoc.PatchFault(op.Merge))
	}
	for i, inc := range op.Add {
		if p := cmp.Or(checkMember(inc.Field), checkBounds(inc.Min, inc.Max)); p != nil {
			return p
		}
		if slices.ContainsFunc(op.Add[:i], func(other *trivetpb.Increment) bool { return other.Field == inc.Field }) {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "field %q is incremented twice", inc.Field)
		}
	}
	return checkKey(op.Key)
}

// checkMember checks a pointer to a part of a document.
func checkMember(field string) *trivetpb.Problem {
	if field == "" {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `the field is empty; use a JSON Pointer such as "/price"`)
	}
	return checkField(field)
}

func checkField(field string) *trivetpb.Problem {
	if len(field) > maxFieldBytes {
		return tooLarge(maxFieldBytes, "the field has %d bytes; the maximum is %d", len(field))
	}
	if _, ok := jsondoc.ParsePointer(field); !ok {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `field %q is not a JSON Pointer such as "/price" or "/address/city"`, field)
	}
	return nil
}
