package store

import (
	"slices"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/conditions"
	"trivet/store/internal/indextree"
)

// This file turns a query into ranges of entries and a filter. The rule depends only on the query and on the index's
// definition, so the order of the results and the refusals never depend on the data.

// queryPlan is an encoded query. Its entries lie between prefix+start and prefix+end for one of the prefixes.
type queryPlan struct {
	prefixes   []string
	start, end string
	// merged is the number of leading fields that do not affect the order if the query has an "in", and otherwise 0.
	merged int
	// filter has the conditions that do not narrow the ranges. It is nil if there are none.
	filter *Filter
}

// narrowing has the conditions that select ranges of entries, with their operands in JSON.
type narrowing struct {
	// equal fixes the leading fields. Unless in is nil, it lists the values of the next one.
	equal, in [][]byte
	// bounds are on the field after those.
	bounds []bound
}

// bound is a condition with <, <=, >, >= or prefix.
type bound struct {
	relation trivetpb.Compare_Relation
	operand  []byte
}

// plan validates and encodes a query.
func (x *index) plan(q *IndexQuery) (plan queryPlan, p *trivetpb.Problem) {
	var n narrowing
	if q.Where == nil {
		n, p = x.narrowByPosition(q)
	} else {
		n, plan.filter, p = x.narrowByName(q)
	}
	if p == nil {
		p = checkPaging(q, n.in != nil, plan.filter != nil)
	}
	if p == nil {
		p = x.encodeRanges(n, &plan)
	}
	return plan, p
}

func badQuery(format string, args ...any) *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, format, args...)
}

func checkPaging(q *IndexQuery, merged, filtered bool) *trivetpb.Problem {
	const rule = `only "==" on the index's first fields, then one "in", then bounds or "prefix" on the next field narrow a query; any other condition is a filter`
	switch {
	case q.Limit < 0 || q.Limit > MaxRangeItems:
		return badQuery("the limit is %d; the maximum is %d", q.Limit, MaxRangeItems)
	case q.Offset > 0 && len(q.After) > 0:
		return badQuery(`"offset" cannot be combined with "after": send it only for the first page`)
	case filtered && q.Check:
		return badQuery(`a query with a filter cannot have "check", or be part of a transaction: %s`, rule)
	case filtered && q.Offset > 0:
		return badQuery(`a query with a filter cannot have "offset", so continue with "after" instead: %s`, rule)
	case filtered && !q.NoCount && q.InBatch:
		return badQuery(`a query with a filter and "count" cannot be part of a batch, so send it alone: %s`, rule)
	case merged && q.Offset > maxInOffset:
		return badQuery(`the offset is %d; the maximum with "in" is %d: continue with "after" instead`, q.Offset, maxInOffset)
	}
	return nil
}

// positionalBounds returns the bounds among a query's positional options.
func (q *IndexQuery) positionalBounds() (bounds []bound) {
	for _, b := range [...]bound{
		{trivetpb.Compare_GREATER_OR_EQUAL, q.Start}, {trivetpb.Compare_LESS, q.End},
		{trivetpb.Compare_GREATER, q.StartAfter}, {trivetpb.Compare_LESS_OR_EQUAL, q.EndAt}, {trivetpb.Compare_PREFIX, q.Prefix},
	} {
		if b.operand != nil {
			bounds = append(bounds, b)
		}
	}
	return bounds
}

// narrowByPosition validates the positional options of a query.
func (x *index) narrowByPosition(q *IndexQuery) (narrowing, *trivetpb.Problem) {
	n := narrowing{equal: q.Equal, in: q.In, bounds: q.positionalBounds()}
	used := len(n.equal) + int(cast.Bit(n.in != nil)+cast.Bit(n.bounds != nil))
	switch {
	case used > len(x.fields):
		return n, badQuery("the query restricts %d fields, but index %q has %d", used, x.spec.Name, len(x.fields))
	case q.Start != nil && q.StartAfter != nil:
		return n, badQuery(`"start" cannot be combined with "start_after"`)
	case q.End != nil && q.EndAt != nil:
		return n, badQuery(`"end" cannot be combined with "end_at"`)
	case q.Prefix != nil && x.spec.Fields[used-1].Type != trivetpb.IndexField_TEXT:
		return n, prefixOfNonText(x.spec.Fields[used-1])
	case len(q.Equal) <= x.each:
		return n, badQuery(`index %q has an entry for each element of %q, so "equal" must give one value for that field`, x.spec.Name, x.spec.Fields[x.each].Field)
	case len(q.In) > MaxInValues:
		return n, badQuery(`"in" has %d values; the maximum is %d`, len(q.In), MaxInValues)
	}
	for _, position := range q.Times {
		if position < 0 || position >= used {
			return n, badQuery(`"times" has the position %d, but the query restricts %d fields`, position, used)
		}
		if f := x.spec.Fields[position]; f.Type != trivetpb.IndexField_TIME {
			p := timeForNonTime(f)
			p.Detail += `: values apply to the index's fields by position, so name the fields with "where" instead`
			return n, p
		}
	}
	return n, nil
}

func prefixOfNonText(f *trivetpb.IndexField) *trivetpb.Problem {
	return badQuery(`"prefix" applies to field %q, which is not a text`, f.Field)
}

func timeForNonTime(f *trivetpb.IndexField) *trivetpb.Problem {
	return badQuery("the query compares field %q with a time, but its type in the index is %s", f.Field, strings.ToLower(f.Type.String()))
}

// namedCondition is a condition of a query's Where.
type namedCondition struct {
	*trivetpb.Condition
	// position is that of its field in the index, or -1. The other fields are set only if it is not -1.
	position int
	operands [][]byte
	narrows  bool
}

// narrowByName divides a query's conditions into those that narrow it and a filter, which is nil if all of them do.
func (x *index) narrowByName(q *IndexQuery) (n narrowing, _ *Filter, _ *trivetpb.Problem) {
	if q.Equal != nil || q.In != nil || q.Times != nil || q.positionalBounds() != nil {
		return n, nil, badQuery(`"where" cannot be combined with "equal", "in", "start", "start_after", "end", "end_at", "prefix" or "times"`)
	}
	if p := checkConditionCount(q.Where); p != nil {
		return n, nil, p
	}
	var room [MaxConditions]namedCondition
	where := room[:len(q.Where)]
	for i, c := range q.Where {
		var p *trivetpb.Problem
		if where[i], p = x.resolve(c); p != nil {
			return n, nil, inCondition(p, i)
		}
	}
	if n = narrow(where); len(n.equal) <= x.each {
		return n, nil, badQuery(`index %q has an entry for each element of %q, so "where" must have "contains" for that field, and "==" for each field before it`,
			x.spec.Name, x.spec.Fields[x.each].Field)
	}
	var filter *Filter
	for i, c := range where {
		if c.narrows {
			continue
		}
		if filter == nil {
			filter = &Filter{Proceed: q.Proceed, valid: true} // only valid documents have entries
		}
		if p := x.addFilter(&filter.matcher, c); p != nil {
			return n, nil, inCondition(p, i)
		}
	}
	return n, filter, nil
}

// resolve finds a condition's field in the index, and checks that the relation suits it.
func (x *index) resolve(c *trivetpb.Condition) (named namedCondition, p *trivetpb.Problem) {
	named.Condition = c
	named.position = slices.IndexFunc(x.spec.Fields, func(f *trivetpb.IndexField) bool { return f.Field == c.Field })
	if named.position < 0 {
		return named, nil
	}
	if named.operands, p = operandsOf(c); p != nil {
		return named, p
	}
	switch f := x.spec.Fields[named.position]; {
	case c.Relation == trivetpb.Compare_IS_NULL && f.Default == "":
		p = badQuery(`"is_null" can never match, because index %q omits the documents that lack field %q: use a listing, or give the field a default`, x.spec.Name, f.Field)
	case conditions.TestsNull(c.Relation): // it suits every type
	case c.Time && f.Type != trivetpb.IndexField_TIME:
		p = timeForNonTime(f)
	case f.Each && c.Relation != trivetpb.Compare_CONTAINS:
		p = badQuery(`field %q of index %q is an array: use "contains"`, f.Field, x.spec.Name)
	case !f.Each && c.Relation == trivetpb.Compare_CONTAINS:
		p = badQuery(`"contains" looks for an element of an array, but field %q of index %q is not an array`, f.Field, x.spec.Name)
	case c.Relation == trivetpb.Compare_PREFIX && f.Type != trivetpb.IndexField_TEXT:
		p = prefixOfNonText(f)
	}
	return named, p
}

// narrow marks and returns the conditions that narrow a query.
func narrow(where []namedCondition) (n narrowing) {
	next := 0
	take := func(relations ...trivetpb.Compare_Relation) *namedCondition {
		for i := range where {
			if c := &where[i]; c.position == next && slices.Contains(relations, c.Relation) {
				c.narrows = true
				next++
				return c
			}
		}
		return nil
	}
	for {
		c := take(trivetpb.Compare_EQUAL, trivetpb.Compare_CONTAINS)
		if c == nil {
			break
		}
		n.equal = append(n.equal, c.operands[0])
	}
	if c := take(trivetpb.Compare_IN); c != nil {
		n.in = c.operands
	}
	for i := range where {
		if c := &where[i]; c.position == next && (conditions.IsBound(c.Relation) || c.Relation == trivetpb.Compare_PREFIX) {
			c.narrows = true
			n.bounds = append(n.bounds, bound{c.Relation, c.operands[0]})
		}
	}
	return n
}

// addFilter adds a condition that compares as its field does in the index, so that it selects the same documents
// whether it narrows the query or not.
func (x *index) addFilter(m *conditions.Matcher, c namedCondition) *trivetpb.Problem {
	if c.Field != "" && (c.position < 0 || conditions.TestsNull(c.Relation)) { // an index gives its defaults to any value
		m.OnlyObjects = true
	}
	if c.position < 0 {
		return addCondition(m, c.Condition)
	}
	f := x.spec.Fields[c.position]
	if conditions.IsBound(c.Relation) {
		c.operands[0] = withTimeOfDay(f, c.operands[0])
	}
	encode := func(out, value []byte) ([]byte, bool) { return appendValue(out, f, value) }
	if rejected, ok := m.Add(c.Field, conditions.Type{Encode: encode, Default: x.defaults[c.position]}, c.Relation, c.operands); !ok {
		return x.wrongQueryValue(f, rejected)
	}
	return nil
}

// withTimeOfDay completes the bound of a time that is only a date, which means midnight in UTC.
func withTimeOfDay(f *trivetpb.IndexField, text []byte) []byte {
	if f.Type != trivetpb.IndexField_TIME || len(text) != len(`"2006-01-02"`) {
		return text
	}
	return slices.Concat(text[:len(text)-1], []byte("T00:00:00Z"), text[len(text)-1:])
}

// encodeRanges sets the ranges of a plan.
func (x *index) encodeRanges(n narrowing, plan *queryPlan) (p *trivetpb.Problem) {
	encode := func(field int, text []byte) string {
		f := x.spec.Fields[field]
		encoded, ok := encodeValue(f, text)
		if !ok {
			p = x.wrongQueryValue(f, text)
		}
		return encoded[:min(len(encoded), indextree.MaxValuesBytes)] // a truncated value is still longer than any entry, so it sorts the same
	}
	equal, next := "", len(n.equal)
	for i, text := range n.equal {
		equal += encode(i, text)
	}
	if n.in == nil {
		plan.prefixes = []string{equal}
	} else {
		for _, text := range n.in {
			plan.prefixes = append(plan.prefixes, equal+encode(next, text))
		}
		slices.Sort(plan.prefixes)
		next++
		plan.prefixes, plan.merged = slices.Compact(plan.prefixes), next
	}
	const beyond = "\xff" // no encoded value or UTF-8 character starts with this byte
	plan.end = beyond
	for _, b := range n.bounds {
		switch value := encode(next, withTimeOfDay(x.spec.Fields[next], b.operand)); b.relation {
		case trivetpb.Compare_GREATER_OR_EQUAL:
			plan.start = max(plan.start, value)
		case trivetpb.Compare_GREATER:
			plan.start = max(plan.start, value+beyond)
		case trivetpb.Compare_LESS:
			plan.end = min(plan.end, value)
		case trivetpb.Compare_LESS_OR_EQUAL:
			plan.end = min(plan.end, value+beyond)
		case trivetpb.Compare_PREFIX:
			begun := strings.TrimSuffix(value, jsondoc.TextEnd)
			plan.start, plan.end = max(plan.start, begun), min(plan.end, begun+beyond)
		}
	}
	return p
}
