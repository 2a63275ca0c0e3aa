package store

import (
	"fmt"
	"runtime"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/conditions"
	"trivet/store/internal/keyindex"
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

	matcher conditions.Matcher
	// valid is set if every value that the filter gets is a valid document.
	valid          bool
	examined       uint64
	bytes, stepped int
	abandoned      bool
}

// NewFilter validates and compiles the conditions of a listing.
func NewFilter(where []*trivetpb.Condition) (*Filter, *trivetpb.Problem) {
	f := new(Filter)
	return f, addConditions(&f.matcher, where)
}

// CountMatches returns the number of documents in a range that meet a filter's conditions. The caller must check the
// filter's Problem.
func (v *View) CountMatches(keys *trivetpb.KeyRange, f *Filter) (n uint64) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	f.valid = v.holdsOnlyDocuments(keys)
	chains := make([]*keyindex.Chain, 0, keyindex.WarmKeys)
	v.walk(keys, func(c *keyindex.Chain) bool {
		if chains = append(chains, c); len(chains) == cap(chains) {
			n, chains = n+v.countMatching(chains, f), chains[:0]
		}
		return !f.abandoned
	})
	return n + v.countMatching(chains, f)
}

// countMatching counts the matches among a few chains. They are scattered over the heap, so it prefetches them together.
func (v *View) countMatching(chains []*keyindex.Chain, f *Filter) (n uint64) {
	keyindex.WarmValues(chains)
	for _, c := range chains {
		if found := v.at(c); found != nil { // the key may be deleted, or its index entry stale
			n += cast.Bit(f.Matches(c.Key(), found.Bytes()))
		}
	}
	return n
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
	return f.matcher.MatchesQuickly(value, f.valid)
}

// matchesLarge holds the memory for a large document only during its turn.
func (f *Filter) matchesLarge(value []byte) bool {
	jsondoc.AwaitTurn(len(value))
	defer jsondoc.EndTurn(len(value))
	defer f.matcher.Shrink()
	return f.matcher.MatchesQuickly(value, f.valid)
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
	// Otherwise, is_null would select a counter or an array for a bulk change.
	m.OnlyObjects = slices.ContainsFunc(where, func(c *trivetpb.Condition) bool { return c.GetField() != "" })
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
