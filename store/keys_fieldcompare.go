package store

import (
	"bytes"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

const timeOrNullFeature = "comparisons of times and is_null"

func isFieldCompare(c *trivetpb.Compare) bool {
	return c.Target == trivetpb.Compare_FIELD || c.Target == trivetpb.Compare_TIME
}

func testsNull(c *trivetpb.Compare) bool {
	return c.GetRelation() == trivetpb.Compare_IS_NULL || c.GetRelation() == trivetpb.Compare_IS_NOT_NULL
}

// comparesTimeOrNull reports whether the operation has a comparison that needs levels.Documents.
func comparesTimeOrNull(op *trivetpb.Op) bool {
	txn := op.GetTxn()
	if txn == nil {
		return false
	}
	return slices.ContainsFunc(txn.If, func(c *trivetpb.Compare) bool { return c.GetTarget() == trivetpb.Compare_TIME || testsNull(c) }) ||
		slices.ContainsFunc(txn.Then, comparesTimeOrNull) || slices.ContainsFunc(txn.Else, comparesTimeOrNull)
}

// checkFieldCompare validates the field, relation and operand of a comparison on a document's field. Other
// comparisons must not name a field.
func checkFieldCompare(c *trivetpb.Compare) *trivetpb.Problem {
	switch {
	case testsNull(c) && (!isFieldCompare(c) || len(c.Value) > 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `is_null and is_not_null require the target "field", and take no operand`)
	case !isFieldCompare(c) && c.Field == "":
		return nil
	case !isFieldCompare(c):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `a field requires the target "field"`)
	case c.Range != nil:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a field comparison takes one key, not a range")
	case testsNull(c) || operandOf(new(jsondoc.Document), c) != nil:
		return checkField(c.Field)
	case c.Target == trivetpb.Compare_TIME:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `a time is compared with an RFC 3339 time such as "2026-01-02T03:04:05Z"`)
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a field is compared with a JSON string, boolean, null, or number of at most %d digits and an exponent within ±%d",
		jsondoc.MaxDigits, jsondoc.MaxExponent)
}

// compareField reports whether a field comparison holds. A missing key and an invalid document satisfy
// only NOT_EQUAL. So do a missing field and a value of another type, apart from the tests for null.
func (r *reading) compareField(c *trivetpb.Compare) bool {
	var d jsondoc.Document
	v := r.get(cast.String(c.Key))
	if v != nil {
		r.budget.charge(documentWork(v.ValueLen(), 1, 1))
	}
	if v == nil || !r.budget.walk(uint64(v.ValueLen())/parsedAsKey) {
		return c.Relation == trivetpb.Compare_NOT_EQUAL
	}
	if r.writer == nil {
		jsondoc.AwaitTurn(v.ValueLen())
		defer jsondoc.EndTurn(v.ValueLen())
	}
	if !d.Parse(v.Bytes()) {
		return c.Relation == trivetpb.Compare_NOT_EQUAL
	}
	field, _ := jsondoc.ParsePointer(c.Field)
	value := d.Get(field)
	if testsNull(c) {
		return (value == nil || jsondoc.IsNull(value)) == (c.Relation == trivetpb.Compare_IS_NULL)
	}
	found, operand := sortable(c.Target, value), operandOf(&d, c)
	if found == nil || c.Target == trivetpb.Compare_FIELD && found[0] != operand[0] { // a scalar starts with its type
		return c.Relation == trivetpb.Compare_NOT_EQUAL
	}
	return holds(c.Relation, bytes.Compare(found, operand))
}

// operandOf returns the sortable form of a comparison's operand, or nil if it is invalid. It overwrites d.
func operandOf(d *jsondoc.Document, c *trivetpb.Compare) []byte {
	if !d.Parse(c.Value) {
		return nil
	}
	return sortable(c.Target, d.Get(nil))
}

// sortable encodes a JSON value for bytewise comparison. It returns nil if the target cannot compare it.
func sortable(target trivetpb.Compare_Target, value []byte) []byte {
	encode := jsondoc.AppendScalar
	if target == trivetpb.Compare_TIME {
		encode = jsondoc.AppendTime
	}
	if value != nil {
		if encoded, ok := encode(nil, value); ok {
			return encoded
		}
	}
	return nil
}
