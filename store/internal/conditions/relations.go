package conditions

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// MaxInValues is the maximum number of operands of IN. It is part of the state machine and must never change.
const MaxInValues = 1000

// TestsNull reports whether the relation is IS_NULL or IS_NOT_NULL.
func TestsNull(relation trivetpb.Compare_Relation) bool {
	return relation == trivetpb.Compare_IS_NULL || relation == trivetpb.Compare_IS_NOT_NULL
}

// IsBound reports whether the relation is one of <, <=, > and >=.
func IsBound(relation trivetpb.Compare_Relation) bool {
	switch relation {
	case trivetpb.Compare_LESS, trivetpb.Compare_LESS_OR_EQUAL, trivetpb.Compare_GREATER, trivetpb.Compare_GREATER_OR_EQUAL:
		return true
	}
	return false
}

// Satisfies reports whether the result of a three-way comparison satisfies one of the six relations that compare by
// order. It returns false for the others.
func Satisfies(relation trivetpb.Compare_Relation, order int) bool {
	switch relation {
	case trivetpb.Compare_EQUAL:
		return order == 0
	case trivetpb.Compare_NOT_EQUAL:
		return order != 0
	case trivetpb.Compare_LESS:
		return order < 0
	case trivetpb.Compare_LESS_OR_EQUAL:
		return order <= 0
	case trivetpb.Compare_GREATER:
		return order > 0
	case trivetpb.Compare_GREATER_OR_EQUAL:
		return order >= 0
	}
	return false
}

// The errors never quote an operand, which may be confidential.
var (
	errNull      = errors.New(`the operand cannot be null: use "is_null" or "is_not_null"`)
	errOperand   = errors.New(`"is_null" and "is_not_null" take no operand`)
	errNotArray  = errors.New(`"in" takes an array`)
	errTooMany   = fmt.Errorf(`"in" takes at most %d values`, MaxInValues)
	errNotString = errors.New(`"prefix" takes a string, and cannot compare times`)
)

// Operands returns the values with which a condition compares its field: the elements of the operand for IN, none for a
// test for null, and otherwise the operand. It refuses nulls, and leaves the types of the values to [Matcher.Add].
func Operands(c *trivetpb.Condition) ([][]byte, error) {
	operand := bytes.Trim(c.Value, space)
	switch {
	case TestsNull(c.Relation) && len(c.Value) > 0:
		return nil, errOperand
	case TestsNull(c.Relation):
		return nil, nil
	case string(operand) == "null":
		return nil, errNull
	case c.Relation == trivetpb.Compare_PREFIX && (c.Time || !bytes.HasPrefix(operand, []byte(`"`))):
		return nil, errNotString
	case c.Relation != trivetpb.Compare_IN:
		return [][]byte{operand}, nil
	}
	n, ok := CountElements(operand)
	switch {
	case !ok:
		return nil, errNotArray
	case n > MaxInValues:
		return nil, errTooMany
	}
	values := slices.AppendSeq(make([][]byte, 0, n), jsondoc.Elements(operand))
	if slices.ContainsFunc(values, jsondoc.IsNull) {
		return nil, errNull
	}
	return values, nil
}

// CountElements returns the number of values in the operand of IN, and whether it is a valid array.
func CountElements(operand []byte) (n int, ok bool) {
	if operand = bytes.Trim(operand, space); !bytes.HasPrefix(operand, []byte("[")) || !jsondoc.Valid(operand) {
		return 0, false
	}
	for range jsondoc.Elements(operand) {
		n++
	}
	return n, true
}

const space = " \t\r\n"
