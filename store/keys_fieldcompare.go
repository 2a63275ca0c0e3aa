package store

import (
	"cmp"
	"iter"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/conditions"
)

const timeOrNullFeature = "comparisons of times and is_null"

func isFieldCompare(c *trivetpb.Compare) bool {
	return c.Target == trivetpb.Compare_FIELD || c.Target == trivetpb.Compare_TIME
}

func testsNull(c *trivetpb.Compare) bool { return conditions.TestsNull(c.GetRelation()) }

// comparesTimeOrNull reports whether the operation has a comparison that needs levels.Documents.
func comparesTimeOrNull(op *trivetpb.Op) bool {
	txn := op.GetTxn()
	if txn == nil {
		return false
	}
	return slices.ContainsFunc(txn.If, func(c *trivetpb.Compare) bool { return c.GetTarget() == trivetpb.Compare_TIME || testsNull(c) }) ||
		slices.ContainsFunc(txn.Then, comparesTimeOrNull) || slices.ContainsFunc(txn.Else, comparesTimeOrNull)
}

// conditionsIn returns what in the operation needs levels.Conditions; "" if nothing does.
func conditionsIn(op *trivetpb.Op) string {
	if op.GetTxn() == nil {
		return ""
	}
	if slices.ContainsFunc(op.GetTxn().If, usesConditions) {
		return `comparisons with "where", "in", "prefix" or "contains"`
	}
	return inBranches(op, conditionsIn)
}

func usesConditions(c *trivetpb.Compare) bool {
	return len(c.GetWhere()) > 0 || c.GetRelation() > trivetpb.Compare_IS_NOT_NULL
}

// checkFieldCompare validates the field, relation and operand, or the conditions, of a comparison on a document. Other
// comparisons must not name a field.
func checkFieldCompare(c *trivetpb.Compare) *trivetpb.Problem {
	switch {
	case len(c.Where) > 0:
		if c.Range != nil || c.Target != 0 || c.Relation != 0 || c.Number != 0 || len(c.Value) > 0 || c.Field != "" || c.OrMissing {
			return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `a comparison with "where" takes one key, and nothing else`)
		}
	case testsNull(c) && (!isFieldCompare(c) || len(c.Value) > 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `is_null and is_not_null require the target "field", and take no operand`)
	case usesConditions(c) && !isFieldCompare(c):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `in, prefix and contains require the target "field" or "time"`)
	case !isFieldCompare(c) && c.Field == "":
		return nil
	case !isFieldCompare(c):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `a field requires the target "field"`)
	case c.Range != nil:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a field comparison takes one key, not a range")
	}
	var m conditions.Matcher
	return cmp.Or(addComparison(&m, c), checkField(c.Field))
}

// addComparison adds the conditions of a comparison on a document. For NOT_EQUAL it adds EQUAL, whose result the caller
// must negate.
func addComparison(m *conditions.Matcher, c *trivetpb.Compare) *trivetpb.Problem {
	isTime := c.Target == trivetpb.Compare_TIME
	relation, operands := c.Relation, [][]byte{c.Value} // unlike that of a condition, this operand may be null
	switch {
	case len(c.Where) > 0:
		return addConditions(m, c.Where)
	case usesConditions(c):
		return addCondition(m, &trivetpb.Condition{Field: c.Field, Time: isTime, Relation: relation, Value: c.Value})
	case testsNull(c):
		operands = nil
	case relation == trivetpb.Compare_NOT_EQUAL:
		relation = trivetpb.Compare_EQUAL
	}
	switch _, ok := m.Add(c.Field, conditions.TypeOf(isTime), relation, operands); {
	case ok:
		return nil
	case isTime:
		return notATime()
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a field is compared with a JSON string, boolean, null, or number of at most %d digits and an exponent within ±%d",
		jsondoc.MaxDigits, jsondoc.MaxExponent)
}

// compareField reports whether a valid comparison on a document holds. A missing key and an invalid document satisfy
// only NOT_EQUAL. So do a missing field and a value of another type, apart from the tests for null.
func (r *reading) compareField(c *trivetpb.Compare) bool {
	negated := c.Relation == trivetpb.Compare_NOT_EQUAL
	v := r.get(cast.String(c.Key))
	if v == nil || !r.chargeComparison(c, v.ValueLen()) {
		return negated
	}
	if r.writer == nil {
		jsondoc.AwaitTurn(v.ValueLen())
		defer jsondoc.EndTurn(v.ValueLen())
	}
	var m conditions.Matcher
	addComparison(&m, c)
	return m.Matches(v.Bytes()) != negated
}

// The limit and the work of the values of "in", which are encoded and sorted for validation and again for the
// comparison. Both are part of the state machine and must never change.
const (
	// MaxTxnInValues is the maximum number of them in a transaction, including its nested ones.
	MaxTxnInValues = 25_000
	inValueWork    = 16
)

// chargeComparison charges for comparing a document of the given size, and reports whether the budget allows it.
func (r *reading) chargeComparison(c *trivetpb.Compare, size int) bool {
	parses, operandBytes := 1, 0
	for relation, operand := range conditionOperands(c) {
		operandBytes += len(operand)
		parses += int(cast.Bit(relation == trivetpb.Compare_CONTAINS)) // it scans its array again
	}
	r.budget.charge(documentWork(size, parses, max(1, len(c.Where))) + uint64(inValuesOf(c))*inValueWork)
	return r.budget.walk(uint64(size*parses+operandBytes) / parsedAsKey)
}

// conditionOperands yields the relations and operands of a comparison that need levels.Conditions.
func conditionOperands(c *trivetpb.Compare) iter.Seq2[trivetpb.Compare_Relation, []byte] {
	return func(yield func(trivetpb.Compare_Relation, []byte) bool) {
		if !usesConditions(c) || !yield(c.Relation, c.Value) {
			return
		}
		for _, condition := range c.Where {
			if !yield(condition.Relation, condition.Value) {
				return
			}
		}
	}
}

// inValuesOf counts the values of "in" in a comparison, which may be invalid.
func inValuesOf(c *trivetpb.Compare) (total int) {
	for relation, operand := range conditionOperands(c) {
		if relation == trivetpb.Compare_IN {
			n, _ := conditions.CountElements(operand)
			total += n
		}
	}
	return total
}

// inValuesLeft subtracts the values of "in" in a txn, at a nesting depth, from left. It stops once that is negative.
func inValuesLeft(t *trivetpb.TxnOp, depth, left int) int {
	for i := 0; i < len(t.If) && left >= 0; i++ {
		left -= inValuesOf(t.If[i])
	}
	for _, ops := range [...][]*trivetpb.Op{t.Then, t.Else} {
		for _, op := range ops {
			if inner := op.GetTxn(); inner != nil && depth < MaxTxnDepth { // a deeper txn is refused, and may have nil messages
				left = inValuesLeft(inner, depth+1, left)
			}
		}
	}
	return left
}
