package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func TestReportOfAnIndexWithTheWrongTypeNamesTheFix(t *testing.T) {
	text, decimal := &trivetpb.IndexField{Field: "/v"}, &trivetpb.IndexField{Field: "/v", Type: trivetpb.IndexField_DECIMAL}
	each := &trivetpb.IndexField{Field: "/v", Each: true}
	for _, c := range []struct {
		field       *trivetpb.IndexField
		value, want string
	}{
		{text, `7`, `must be a string, but is a number: .* the type decimal`},
		{text, `true`, `but is a boolean: .* the type boolean`},
		{text, `{"a":1}`, `but is an object: .* a field within`},
		{text, `[7]`, `but is an array with a number: .* with "each" and the type decimal`},
		{text, `["a"]`, `--each\)$`},
		{decimal, `"A"`, `but is a string: .* the type text`},
		{decimal, `"2026-01-02T03:04:05Z"`, `but is a time: .* the type time`},
		{each, `[7]`, `but is an array with a number: .* the type decimal`},
		{each, `"a"`, `but is a string: .* without "each"`},
		{each, `["a",7]`, `each a string$`},
		{each, `[7,"a"]`, `each a string$`},
		{each, `[true]`, `but is an array with a boolean: .* the type boolean`},
	} {
		s := dataStore(t)
		apply(t, s, levelEntry(levels.IndexOptions))
		do(t, s, putOp("d/1", `{"v": `+c.value+`}`))
		fine(t, s, 0, createIndex(&trivetpb.IndexSpec{Name: "v", Prefix: []byte("d/"), Fields: []*trivetpb.IndexField{c.field}}))
		r, err := view(t, s, 0).ReportIndex(t.Context(), "v", 1)
		require.NoError(t, err)
		require.Len(t, r.Skipped, 1, c.value)
		require.Regexp(t, `^field "/v" .*`+c.want, r.Skipped[0].Reason)
	}
}

func TestReportDoesNotRecommendEachForASecondField(t *testing.T) {
	s := dataStore(t)
	apply(t, s, levelEntry(levels.IndexOptions))
	do(t, s, putOp("d/1", `{"tags":["a"],"v":[7]}`))
	fields := []*trivetpb.IndexField{{Field: "/tags", Each: true}, {Field: "/v"}}
	fine(t, s, 0, createIndex(&trivetpb.IndexSpec{Name: "v", Prefix: []byte("d/"), Fields: fields}))
	r, err := view(t, s, 0).ReportIndex(t.Context(), "v", 1)
	require.NoError(t, err)
	require.NotContains(t, r.Skipped[0].Reason, `"each"`)
}
