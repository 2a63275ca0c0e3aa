package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
)

// Conditions selects the JSON documents that meet all of up to 12 conditions. Create it with [Where]. It is the
// type of Query.Where, and an option for List, Count, PatchAll and DeleteAll, where repeated options must all hold.
//
// Conditions is immutable. The zero value has no conditions: a read then selects everything, while PatchAll and
// DeleteAll refuse it.
type Conditions struct {
	list []fieldCondition
	// invalid is the error of the first condition that could not be built.
	invalid error
}

// fieldCondition is a condition in the API's JSON.
type fieldCondition struct {
	Field   string          `json:"field"`
	Op      string          `json:"op"`
	Target  string          `json:"target,omitempty"`
	Operand json.RawMessage `json:"json,omitempty"`
}

// Where returns a condition on a field, which is a JSON Pointer through objects:
//
//	client.Where("/depot", "==", "oslo").And("/due", "<", time.Now()).And("/carrier", "is_null")
//
// The operator op is one of:
//
//   - "==", "!=", "<", "<=", ">" or ">=", with a string, number, json.Number, bool or time.Time
//   - "in", with a slice of up to 1,000 such values; an empty or nil slice matches nothing
//   - "prefix", with a string that the field must start with
//   - "contains", with a value that must be an element of the field's array
//   - "is_null" or "is_not_null", without an operand
//
// A missing or null field matches only "is_null", and even "!=" requires a field of the operand's type. A time.Time
// is compared as an instant. A string is compared as text, unless the queried index declares the field as a time.
//
// If the operator is unknown or the operand is nil, the call that uses the condition fails with [ErrBadRequest].
func Where(field, op string, operand ...any) Conditions {
	return Conditions{}.And(field, op, operand...)
}

// And returns the conditions of w and another one, whose arguments are those of [Where].
func (w Conditions) And(field, op string, operand ...any) Conditions {
	c, err := conditionOf(field, op, operand)
	if err != nil {
		err = fmt.Errorf("invalid condition on %s: %w", quoteShort(field), err)
	}
	return w.with(Conditions{[]fieldCondition{c}, err})
}

func (w Conditions) with(more Conditions) Conditions {
	if w.invalid == nil {
		w.invalid = more.invalid
	}
	w.list = slices.Concat(w.list, more.list)
	return w
}

func (w Conditions) toList(p *params)  { p.where = p.where.with(w) }
func (w Conditions) toCount(p *params) { w.toList(p) }

func (w Conditions) empty() bool { return len(w.list) == 0 }

// check refuses conditions that could not be built.
func (w Conditions) check(op string) *Error {
	if w.invalid != nil {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "%v", w.invalid)
	}
	return nil
}

// addTo adds valid conditions to the query of a list.
func (w Conditions) addTo(q *queryOf) {
	if !w.empty() {
		text, _ := json.Marshal(w.list) // the operands are valid JSON
		q.add("where", string(text))
	}
}

func (c *fieldCondition) proto() *trivetpb.Condition {
	return &trivetpb.Condition{Field: c.Field, Time: c.Target == "time", Relation: compareRelations[c.Op], Value: c.Operand}
}

func conditionOf(field, op string, operands []any) (fieldCondition, error) {
	c := fieldCondition{Field: field, Op: op}
	if e := checkField("", field); e != nil {
		return c, errors.New(e.Detail)
	}
	switch _, known := compareRelations[op]; {
	case !known:
		return c, fmt.Errorf("unknown operator %s; use ==, !=, <, <=, >, >=, in, prefix, contains, is_null or is_not_null", quoteShort(op))
	case op == "is_null" || op == "is_not_null":
		if len(operands) > 0 {
			return c, fmt.Errorf("the operator %s takes no operand", op)
		}
		return c, nil
	case len(operands) != 1:
		return c, fmt.Errorf("the operator %s takes one operand, not %d", op, len(operands))
	}
	encode := encodeOperand
	if op == "in" {
		encode = encodeOperands
	}
	text, timed, err := encode(operands[0])
	if c.Operand = text; timed {
		c.Target = "time"
	}
	return c, err
}

// encodeOperand returns the JSON of an operand that is not null, and reports whether it is a time.
func encodeOperand(v any) (text []byte, timed bool, err error) {
	if s := reflect.Indirect(reflect.ValueOf(v)); s.Kind() == reflect.String && !utf8.ValidString(s.String()) {
		return nil, false, errors.New("the operand is not valid UTF-8") // encoding/json would replace the invalid bytes
	}
	if text, err = json.Marshal(v); err == nil && jsondoc.IsNull(text) {
		err = errors.New("the operand is null; use is_null to select a missing or null field")
	}
	return text, isTime(v), err
}

// encodeOperands is encodeOperand for the slice of an "in".
func encodeOperands(v any) (text []byte, timed bool, err error) {
	list := reflect.ValueOf(v)
	if list.Kind() != reflect.Slice && list.Kind() != reflect.Array || list.Type().Elem().Kind() == reflect.Uint8 {
		return nil, false, fmt.Errorf("the operand of in must be a list of values, not %T", v)
	}
	elements := make([]json.RawMessage, list.Len())
	for i := range elements {
		var elementTimed bool
		if elements[i], elementTimed, err = encodeOperand(list.Index(i).Interface()); err != nil {
			return nil, false, err
		}
		if i > 0 && elementTimed != timed {
			return nil, false, errors.New("the operand of in mixes times and other values")
		}
		timed = elementTimed
	}
	text, err = json.Marshal(elements)
	return text, timed, err
}

// isTime detects a time by its UTC method, so that pointers and types that embed a time match too, provided that
// they encode as one.
func isTime(v any) bool {
	if _, ok := v.(interface{ UTC() time.Time }); !ok {
		return false
	}
	text, err := json.Marshal(v)
	return err == nil && !jsondoc.IsNull(text) && new(time.Time).UnmarshalJSON(text) == nil
}
