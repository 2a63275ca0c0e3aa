package store

import (
	"fmt"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/conditions"
)

// MaxConditions is the maximum number of conditions in a where. It is part of the state machine and must never change.
const MaxConditions = 12

const (
	// examinedBytes is the work of examining a document in addition to its key and value, so that the work of a page is
	// bounded even if its documents are tiny.
	examinedBytes = 64
	// filterStepBytes is the work between two calls of Filter.Proceed, which takes at most about half a millisecond.
	filterStepBytes = 256 << 10
)

// Filter tests the documents of one read against its conditions, and measures that work. It is not safe for concurrent
// use.
type Filter struct {
	// Proceed, unless nil, is called periodically, so that a server can let other requests run. Once it has returned
	// false, no document matches, and the read must end with Problem.
	Proceed func() bool

	matcher        conditions.Matcher
	examined       uint64
	bytes, stepped int
	abandoned      bool
}

// NewFilter validates and compiles the conditions of a listing.
func NewFilter(where []*trivetpb.Condition) (*Filter, *trivetpb.Problem) {
	f := new(Filter)
	return f, addConditions(&f.matcher, where)
}

// Matches reports whether the value of a key is a valid document that meets the conditions.
func (f *Filter) Matches(key string, value []byte) bool {
	if f.bytes-f.stepped >= filterStepBytes && f.Proceed != nil && !f.abandoned {
		f.stepped, f.abandoned = f.bytes, !f.Proceed()
	}
	if f.abandoned {
		return false
	}
	f.examined++
	f.bytes += len(key) + len(value) + examinedBytes
	if len(value) > jsondoc.LargeBytes {
		return f.matchesLarge(value)
	}
	return f.matcher.Matches(value)
}

// matchesLarge holds the memory for a large document only during its turn.
func (f *Filter) matchesLarge(value []byte) bool {
	jsondoc.AwaitTurn(len(value))
	defer jsondoc.EndTurn(len(value))
	defer f.matcher.Shrink()
	return f.matcher.Matches(value)
}

// Examined returns the number of documents that the filter has tested.
func (f *Filter) Examined() uint64 { return f.examined }

// PageIsFull reports whether the examined documents have used up the work of a page.
func (f *Filter) PageIsFull() bool { return f.bytes >= maxPageBytes }

// Abandoned reports whether Proceed has returned false.
func (f *Filter) Abandoned() bool { return f.abandoned }

// Problem returns a timeout if the read is abandoned, and otherwise nil.
func (f *Filter) Problem() *trivetpb.Problem {
	if !f.abandoned {
		return nil
	}
	return trivetpb.Problemf(trivetpb.Code_TIMEOUT, "the scan did not finish in time, after %d documents: use a longer timeout, or narrow it with an index", f.examined)
}

// addConditions adds conditions on fields that no index defines.
func addConditions(m *conditions.Matcher, where []*trivetpb.Condition) *trivetpb.Problem {
	if p := checkConditionCount(where); p != nil {
		return p
	}
	for i, c := range where {
		if p := addCondition(m, c); p != nil {
			return inCondition(p, i)
		}
	}
	return nil
}

func checkConditionCount(where []*trivetpb.Condition) *trivetpb.Problem {
	if len(where) == 0 || len(where) > MaxConditions {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `"where" has %d conditions, and must have 1 to %d`, len(where), MaxConditions)
	}
	return nil
}

func addCondition(m *conditions.Matcher, c *trivetpb.Condition) *trivetpb.Problem {
	operands, p := operandsOf(c)
	if p != nil {
		return p
	}
	if p := checkField(c.Field); p != nil {
		return p
	}
	switch _, ok := m.Add(c.Field, conditions.TypeOf(c.Time), c.Relation, operands); {
	case ok:
		return nil
	case c.Time:
		return notATime()
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a field is compared with a JSON string, boolean, or number of at most %d digits and an exponent within ±%d",
		jsondoc.MaxDigits, jsondoc.MaxExponent)
}

func operandsOf(c *trivetpb.Condition) ([][]byte, *trivetpb.Problem) {
	operands, err := conditions.Operands(c)
	if err != nil {
		return nil, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%v", err)
	}
	return operands, nil
}

func notATime() *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `a time is compared with an RFC 3339 time such as "2026-01-02T03:04:05Z"`)
}

// inCondition annotates a problem with the position of its condition.
func inCondition(p *trivetpb.Problem, i int) *trivetpb.Problem {
	p.Detail = fmt.Sprintf("where[%d]: %s", i, p.Detail)
	return p
}
