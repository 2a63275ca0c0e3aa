package store

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// The model of conditions works on the results of encoding/json, and shares no code with the store.

// scalarsOf has values for each type of an index, some of them in two spellings.
var scalarsOf = map[trivetpb.IndexField_Type][]string{
	trivetpb.IndexField_TEXT:    {`""`, `"a"`, `"\u0061"`, `"A"`, `"ab"`, `"a\u0000"`, `"b\"}"`, `"é"`},
	trivetpb.IndexField_DECIMAL: {`-10`, `-1.5`, `0`, `2`, `0.2e1`, `"2"`, `10`},
	trivetpb.IndexField_BOOLEAN: {`true`, `false`},
	trivetpb.IndexField_TIME:    {`"2030-01-01T00:00:00Z"`, `"2030-01-01T01:00:00+01:00"`, `"2029-12-31T23:00:00-02:00"`, `"2030-01-01T00:00:00.5Z"`},
}

// modelFields are the fields of the generated documents, as an index would define them.
var modelFields = []*trivetpb.IndexField{
	{Field: "/name"}, {Field: "/folded", FoldAscii: true}, {Field: "/at", Type: trivetpb.IndexField_TIME},
	{Field: "/rank", Type: trivetpb.IndexField_DECIMAL, Default: "2"}, {Field: "/in/done", Type: trivetpb.IndexField_BOOLEAN},
	{Field: "/tags", Each: true, FoldAscii: true, Default: `"ab"`},
}

func randomScalarFor(r *rand.Rand, f *trivetpb.IndexField) string {
	return oneOf(r, scalarsOf[f.Type]...)
}

func randomScalarsFor(r *rand.Rand, f *trivetpb.IndexField) string {
	values := make([]string, r.IntN(4))
	for i := range values {
		values[i] = randomScalarFor(r, f)
	}
	return "[" + strings.Join(values, ", ") + "]"
}

func randomModelDocument(r *rand.Rand) string {
	members := []string{`"decoy":{"name":"a","rank":0}`}
	for _, f := range modelFields {
		value := randomScalarFor(r, f)
		switch n := r.IntN(30); {
		case n < 2:
			continue
		case n < 4:
			value = oneOf(r, "null", "null", "{}", randomScalarFor(r, oneOf(r, modelFields...)))
		case f.Each:
			value = randomScalarsFor(r, f)
		}
		if outer, inner, nested := strings.Cut(f.Field[1:], "/"); nested {
			members = append(members, fmt.Sprintf(`%q:{%q: %s}`, outer, inner, value))
		} else {
			members = append(members, fmt.Sprintf(`%q:%s`, outer, value))
		}
	}
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return "{" + strings.Join(members, ",") + "}"
}

func decodeJSON(text string) (value any, ok bool) {
	err := json.Unmarshal([]byte(text), &value)
	return value, err == nil
}

func modelField(document any, pointer string) any {
	for name := range strings.SplitSeq(pointer[1:], "/") {
		object, _ := document.(map[string]any)
		document = object[name]
	}
	return document
}

// typedValue is a comparable value. Its kind is "" if the type does not accept it.
type typedValue struct {
	kind, text string
	number     float64
}

func (a typedValue) compare(b typedValue) int {
	return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(a.number, b.number))
}

// typedValueOf converts a value to the type of an index's field or, if that is nil, to a time or its own type.
func typedValueOf(value any, f *trivetpb.IndexField, isTime bool) (v typedValue) {
	switch value := value.(type) {
	case bool:
		v = typedValue{kind: "BOOLEAN", text: fmt.Sprint(value)}
	case float64:
		v = typedValue{kind: "DECIMAL", number: value}
	case string:
		v = typedValue{kind: "TEXT", text: value}
		if f.GetFoldAscii() {
			v.text = strings.ToLower(value)
		}
		if n, err := strconv.ParseFloat(value, 64); err == nil && f.GetType() == trivetpb.IndexField_DECIMAL {
			v = typedValue{kind: "DECIMAL", number: n}
		}
		if at, err := time.Parse(time.RFC3339, value); err == nil && (isTime || f.GetType() == trivetpb.IndexField_TIME) {
			v = typedValue{kind: "TIME", number: float64(at.UnixMilli())}
		}
	}
	if f != nil && v.kind != f.Type.String() || isTime && v.kind != "TIME" {
		return typedValue{}
	}
	return v
}

// typedValues returns the values of a field for an index, or those that contains looks at.
func typedValues(value any, f *trivetpb.IndexField, each, isTime bool) (values []typedValue) {
	elements := []any{value}
	if value == nil && f.GetDefault() != "" {
		elements[0], _ = decodeJSON(f.Default)
	} else if each {
		elements, _ = value.([]any)
	}
	for _, element := range elements {
		values = append(values, typedValueOf(element, f, isTime))
	}
	return values
}

func meetsCondition(document any, c *trivetpb.Condition, spec *trivetpb.IndexSpec) bool {
	var f *trivetpb.IndexField
	if i := slices.IndexFunc(spec.GetFields(), func(f *trivetpb.IndexField) bool { return f.Field == c.Field }); i >= 0 {
		f = spec.Fields[i]
	}
	if _, isObject := document.(map[string]any); !isObject && (c.Value == nil || f.GetDefault() == "") {
		return false // no generated condition is on the whole value
	}
	field := modelField(document, c.Field)
	if c.Value == nil {
		return (field == nil) == (c.Relation == trivetpb.Compare_IS_NULL)
	}
	operand, _ := decodeJSON(string(c.Value))
	for _, v := range typedValues(field, f, c.Relation == trivetpb.Compare_CONTAINS, c.Time) {
		for _, o := range typedValues(operand, f, c.Relation == trivetpb.Compare_IN, c.Time) {
			order := v.compare(o)
			if v.kind == o.kind && map[string]bool{
				"EQUAL": order == 0, "IN": order == 0, "CONTAINS": order == 0, "NOT_EQUAL": order != 0, "PREFIX": strings.HasPrefix(v.text, o.text),
				"LESS": order < 0, "LESS_OR_EQUAL": order <= 0, "GREATER": order > 0, "GREATER_OR_EQUAL": order >= 0,
			}[c.Relation.String()] {
				return true
			}
		}
	}
	return false
}

// modelMatches returns the matching keys in key order. spec is nil for a listing.
func modelMatches(model map[string]any, where []*trivetpb.Condition, spec *trivetpb.IndexSpec) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool {
		document := model[key]
		omitted := slices.ContainsFunc(spec.GetFields(), func(f *trivetpb.IndexField) bool {
			values := typedValues(modelField(document, f.Field), f, f.Each, false)
			return len(values) == 0 || slices.Contains(values, typedValue{})
		})
		return document == nil || omitted || slices.ContainsFunc(where, func(c *trivetpb.Condition) bool { return !meetsCondition(document, c, spec) })
	})
}

// sortLikeIndex sorts keys by the fields that the conditions leave open.
func sortLikeIndex(keys []string, model map[string]any, where []*trivetpb.Condition, fields []*trivetpb.IndexField) {
	fixes := func(relation trivetpb.Compare_Relation) bool {
		return len(fields) > 0 && slices.ContainsFunc(where, func(c *trivetpb.Condition) bool { return c.Field == fields[0].Field && c.Relation == relation })
	}
	for fixes(trivetpb.Compare_EQUAL) || fixes(trivetpb.Compare_CONTAINS) {
		fields = fields[1:]
	}
	if fixes(trivetpb.Compare_IN) {
		fields = fields[1:]
	}
	slices.SortStableFunc(keys, func(a, b string) (order int) {
		for _, f := range fields {
			valueOf := func(key string) typedValue { return typedValues(modelField(model[key], f.Field), f, false, false)[0] }
			order = cmp.Or(order, valueOf(a).compare(valueOf(b)))
		}
		return order
	})
}

// randomCondition returns a condition that suits the field. If fix is set, it requires one value.
func randomCondition(r *rand.Rand, f *trivetpb.IndexField, fix bool) *trivetpb.Condition {
	c := &trivetpb.Condition{Field: f.Field, Value: []byte(randomScalarFor(r, f)), Time: f.Type == trivetpb.IndexField_TIME && r.IntN(3) > 0}
	if !fix {
		c.Relation = oneOf(r, trivetpb.Compare_Relation(r.IntN(int(trivetpb.Compare_CONTAINS))), trivetpb.Compare_Relation(r.IntN(6)), trivetpb.Compare_IN)
	}
	switch {
	case c.Relation == trivetpb.Compare_IS_NULL, c.Relation == trivetpb.Compare_IS_NOT_NULL:
		c.Value = nil
	case f.Each:
		c.Relation = trivetpb.Compare_CONTAINS
	case c.Relation == trivetpb.Compare_IN:
		c.Value = []byte(randomScalarsFor(r, f))
	case c.Relation == trivetpb.Compare_PREFIX && f.Type != trivetpb.IndexField_TEXT:
		c.Relation = trivetpb.Compare_NOT_EQUAL
	}
	return c
}

// randomWhere returns conditions of which some narrow a query of the index.
func randomWhere(r *rand.Rand, spec *trivetpb.IndexSpec) (where []*trivetpb.Condition) {
	fields := spec.Fields
	for ; slices.ContainsFunc(fields, (*trivetpb.IndexField).GetEach) || len(fields) > 0 && r.IntN(3) == 0; fields = fields[1:] {
		where = append(where, randomCondition(r, fields[0], true))
	}
	for n := r.IntN(3); n > 0 || len(where) == 0; n-- {
		where = append(where, randomCondition(r, oneOf(r, slices.Concat(modelFields, fields, fields, fields)...), false))
	}
	r.Shuffle(len(where), func(i, j int) { where[i], where[j] = where[j], where[i] })
	return where
}

func whereOp(key string, where ...*trivetpb.Condition) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{If: []*trivetpb.Compare{{Key: []byte(key), Where: where}}}}}
}

func checkListingAndComparisons(t *testing.T, v *View, model map[string]any, where []*trivetpb.Condition) {
	want := modelMatches(model, where, nil)
	filter, p := NewFilter(where)
	require.Nil(t, p)
	var listed, compared []string
	for item := range v.Range(nil, RangeOptions{}) {
		if filter.Matches(item.Key, item.Value) {
			listed = append(listed, item.Key)
		}
		if v.DoInSteps(whereOp(item.Key, where...), nil).GetTxn().GetSucceeded() {
			compared = append(compared, item.Key)
		}
	}
	require.Equal(t, fmt.Sprint(want), fmt.Sprint(listed), "%v", where)
	require.Equal(t, listed, compared, "%v", where)
	require.EqualValues(t, len(want), v.CountMatches(PrefixRange([]byte("a/")), filter), "%v", where)
}

// testsOmittedField reports whether a condition selects only documents that the index omits.
func testsOmittedField(where []*trivetpb.Condition, spec *trivetpb.IndexSpec) bool {
	return slices.ContainsFunc(where, func(c *trivetpb.Condition) bool {
		return c.Relation == trivetpb.Compare_IS_NULL && slices.ContainsFunc(spec.Fields, func(f *trivetpb.IndexField) bool { return f.Field == c.Field && f.Default == "" })
	})
}

func checkPagesOfQuery(t *testing.T, r *rand.Rand, v *View, model map[string]any, where []*trivetpb.Condition, spec *trivetpb.IndexSpec) (matches int) {
	q, want := IndexQuery{Where: where, Reverse: r.IntN(2) == 0, Limit: 1 + r.IntN(12)}, modelMatches(model, where, spec)
	if testsOmittedField(where, spec) {
		_, p := v.Query(spec.Name, q)
		require.Contains(t, p.GetDetail(), "use a listing, or give the field a default", "%v %v", spec, where)
		require.Empty(t, want)
		return 0
	}
	if sortLikeIndex(want, model, where, spec.Fields); q.Reverse {
		slices.Reverse(want)
	}
	var got []string
	for first := true; first || q.After != nil; first = false {
		page, p := v.Query(spec.Name, q)
		require.Nil(t, p, "%v %v", spec, where)
		require.EqualValues(t, len(want), page.Count, "%v %v", spec, where)
		for _, item := range page.Items {
			got = append(got, item.Key)
		}
		q.After = page.Next
	}
	require.Equal(t, fmt.Sprint(want), fmt.Sprint(got), "%v %v", spec, where)
	return len(got)
}

func TestConditionsSelectTheSameDocumentsAsTheModel(t *testing.T) {
	matches, queries := 0, 0
	for seed := range uint64(longtest.Size(8, 60)) {
		r, s := rand.New(rand.NewPCG(seed, 169)), storeAt(t, Level)
		spec := indexSpec("i", "a/", false)
		for _, i := range r.Perm(len(modelFields))[:1+r.IntN(3)] {
			spec.Fields = append(spec.Fields, modelFields[i])
		}
		fine(t, s, 0, createIndex(spec))
		model := map[string]any{} // nil for an invalid document
		for range 150 {
			key, text := fmt.Sprint("a/", r.IntN(150)), randomModelDocument(r)
			if r.IntN(10) == 0 {
				text = oneOf(r, text[:len(text)-1], text[:len(text)-1], "7", " ["+text+"]", strconv.Quote(text))
			}
			fine(t, s, 0, opCommand(putOp(key, text)))
			model[key], _ = decodeJSON(text)
		}
		v := view(t, s, 0)
		for range 60 {
			where := randomWhere(r, spec)
			checkListingAndComparisons(t, v, model, where)
			matches, queries = matches+checkPagesOfQuery(t, r, v, model, where, spec), queries+1
		}
	}
	require.Greater(t, matches, 5*queries, "the conditions are too selective to test anything")
}

func condition(field string, relation trivetpb.Compare_Relation, operand string) *trivetpb.Condition {
	return &trivetpb.Condition{Field: field, Relation: relation, Value: []byte(operand)}
}

func TestOnlyAWhereRequiresAnObjectForItsFields(t *testing.T) {
	s := storeAt(t, Level)
	holds := func(op *trivetpb.Op) bool {
		return fine(t, s, 0, opCommand(putOp("n", "7")), opCommand(op)).GetTxn().Succeeded
	}
	require.False(t, holds(whereOp("n", condition("/a", trivetpb.Compare_IS_NULL, ""))))
	require.True(t, holds(whereOp("n", condition("", trivetpb.Compare_EQUAL, "7"))))
	require.True(t, holds(ifOp(fieldCompare("n", "/a", trivetpb.Compare_IS_NULL, ""))))
}

func TestACountTrustsAnIndexOnlyForTheValuesThatItCovers(t *testing.T) {
	s := storeAt(t, Level)
	const invalid = `{"n":1,"n":1}`
	past := fine(t, s, 0, opCommand(putOp("a/1", invalid))).Revision
	fine(t, s, 0, opCommand(putOp("a/1", `{"n":1}`)), opCommand(putOp("a", invalid)), opCommand(putOp("b", invalid)), createIndex(indexSpec("i", "a/", false, "/text")))
	count := func(revision uint64, start, end string) uint64 {
		filter, _ := NewFilter([]*trivetpb.Condition{condition("/n", trivetpb.Compare_EQUAL, "1")})
		return view(t, s, revision).CountMatches(&trivetpb.KeyRange{Start: []byte(start), End: []byte(end)}, filter)
	}
	for _, bounds := range [][2]string{{"a/", "a0"}, {"a", "a0"}, {"a/", "c"}, {"a/", ""}} {
		require.EqualValues(t, 1, count(0, bounds[0], bounds[1]), bounds)
	}
	require.Zero(t, count(past, "a/", "a0"))
	fine(t, s, 0, opCommand(putOp("a/2", invalid)))
	require.EqualValues(t, 1, count(0, "a/", "a0"))
}

func TestConditionsThatOnlyNarrowGiveThePageAndTheCheckOfThePositionalOptions(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, createIndex(decimalIndex("i", false, "/tags", "/author", "/rank")))
	for i := range 40 {
		fine(t, s, 0, opCommand(putOp(fmt.Sprint("a/", i), fmt.Sprintf(`{"tags":[1,%d],"author":%d,"rank":%d}`, i, i%3, i%7))))
	}
	q := IndexQuery{Check: true, NoCount: true, Offset: 2, Limit: 3, Equal: [][]byte{[]byte("1")}, In: [][]byte{[]byte("0"), []byte("2")}, StartAfter: []byte("2"), EndAt: []byte("5")}
	want, p := view(t, s, 0).Query("i", q)
	require.Nil(t, p)
	require.Len(t, want.Items, 3)
	got, p := view(t, s, 0).Query("i", IndexQuery{Check: true, NoCount: true, Offset: 2, Limit: 3, Where: []*trivetpb.Condition{
		condition("/rank", trivetpb.Compare_GREATER, "2"), condition("/rank", trivetpb.Compare_GREATER, "0"), condition("/rank", trivetpb.Compare_LESS_OR_EQUAL, "5"),
		condition("/author", trivetpb.Compare_IN, "[2,0]"), condition("/tags", trivetpb.Compare_CONTAINS, "1"),
	}})
	require.Nil(t, p)
	require.Equal(t, want, got)

	for why, c := range map[string]*trivetpb.Condition{
		`must have "contains"`: condition("/rank", trivetpb.Compare_EQUAL, "1"), `use "contains"`: condition("/tags", trivetpb.Compare_EQUAL, "1"),
	} {
		_, p := view(t, s, 0).Query("i", IndexQuery{Where: []*trivetpb.Condition{c}})
		require.Contains(t, p.GetDetail(), why)
	}
}

func TestAFilterAllocatesNothingForADocument(t *testing.T) {
	due := condition("/due", trivetpb.Compare_LESS, `"2031-01-01T00:00:00Z"`)
	due.Time = true
	filter, p := NewFilter([]*trivetpb.Condition{
		due, condition("/a/name", trivetpb.Compare_PREFIX, `"Jos"`), condition("/n", trivetpb.Compare_IN, "[1,2.5]"), condition("/tags", trivetpb.Compare_CONTAINS, `"x"`),
	})
	require.Nil(t, p)
	document := []byte(`{"due":"2030-01-01T00:00:00Z","a":{"name":"Jos\u00e9, whose name is longer than a buffer on the stack"},"n":2.50,"tags":[1,"x"]}`)
	require.True(t, filter.Matches("k", document))
	require.Zero(t, testing.AllocsPerRun(10, func() { filter.Matches("k", document) }))
}

func TestConditionsInATransactionNeedTheirLevel(t *testing.T) {
	prefix := whereOp("a")
	prefix.GetTxn().If[0] = &trivetpb.Compare{Key: []byte("a"), Target: trivetpb.Compare_FIELD, Relation: trivetpb.Compare_PREFIX, Value: []byte(`"x"`)}
	for _, inner := range []*trivetpb.Op{prefix, whereOp("a", condition("", trivetpb.Compare_EQUAL, `"x"`))} {
		c := opCommand(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: []*trivetpb.Op{inner}}}})
		level, _ := LevelOf(c)
		require.EqualValues(t, levels.Conditions, level)
		require.Contains(t, refused(t, storeAt(t, level-1), 0, trivetpb.Code_BAD_REQUEST, c).Detail, "upgraded")
		result := fine(t, storeAt(t, level), 0, opCommand(putOp("a", `"x"`)), c)
		require.True(t, result.GetTxn().Results[0].GetTxn().Succeeded)
	}
}

func TestConditionsInATransactionAreChargedForTheirOperandsAndScans(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, opCommand(putOp("a", documentOf(10_000))))
	work := func(where ...*trivetpb.Condition) uint64 {
		fine(t, s, 0, opCommand(whereOp("a", where...)))
		return s.Work()
	}
	equal := condition("/n", trivetpb.Compare_EQUAL, "1")
	require.Greater(t, work(equal, equal), work(equal)+500)
	require.Greater(t, work(condition("/n", trivetpb.Compare_CONTAINS, "1")), work(equal)+5000)
	require.Greater(t, work(condition("/n", trivetpb.Compare_IN, "["+strings.Repeat("1,", 999)+"1]")), work(equal)+5000)
}

func TestTheValuesOfInAreLimitedForAWholeTransaction(t *testing.T) {
	in := whereOp("a", condition("/n", trivetpb.Compare_IN, "["+strings.Repeat(`",",`, MaxInValues-1)+"1]"))
	txn := &trivetpb.TxnOp{Else: slices.Repeat([]*trivetpb.Op{in}, MaxTxnInValues/MaxInValues)}
	op := &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}
	require.Nil(t, Check(op, Limits{}))
	txn.If = []*trivetpb.Compare{{Key: []byte("a"), Target: trivetpb.Compare_FIELD, Relation: trivetpb.Compare_IN, Value: []byte("[1]")}}
	refused(t, storeAt(t, Level), 0, trivetpb.Code_TOO_LARGE, opCommand(op))
}
