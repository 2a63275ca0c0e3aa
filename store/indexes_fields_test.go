package store

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func indexOfTexts(fields string) *trivetpb.Command {
	spec := &trivetpb.IndexSpec{Name: "i", Prefix: []byte("a/")}
	for _, name := range fields {
		spec.Fields = append(spec.Fields, &trivetpb.IndexField{Field: "/" + string(name), Type: trivetpb.IndexField_TEXT})
	}
	return createIndex(spec)
}

func TestAnIndexHasSixFieldsFromLevel13(t *testing.T) {
	require.Contains(t, refused(t, storeAt(t, levels.SixFields-1), 0, trivetpb.Code_BAD_REQUEST, indexOfTexts("abcde")).Detail, "upgraded")

	s := storeAt(t, levels.SixFields)
	require.Contains(t, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, indexOfTexts("abcdefg")).Detail, "1 to 6 fields")
	fine(t, s, 0, indexOfTexts("abcdef"))
	do(t, s, putOp("a/1", `{"a":"x","b":"x","c":"x","d":"x","e":"x","f":"2"}`))
	do(t, s, putOp("a/2", `{"a":"x","b":"x","c":"x","d":"x","e":"x","f":"1"}`))
	s = restored(t, s)
	page, p := view(t, s, 0).Query("i", IndexQuery{Equal: slices.Repeat([][]byte{[]byte(`"x"`)}, 5), Check: true})
	require.Nil(t, p)
	require.Equal(t, []string{"a/2", "a/1"}, []string{page.Items[0].Key, page.Items[1].Key})

	long := []byte(`"` + strings.Repeat("x", maxBoundBytes) + `"`)
	for _, q := range []IndexQuery{{Equal: slices.Repeat([][]byte{long}, 6)}, {Equal: slices.Repeat([][]byte{long}, 5), In: [][]byte{long}}} {
		q.Check = true
		empty, p := view(t, s, 0).Query("i", q)
		require.Nil(t, p)
		require.True(t, stillHolds(t, s, empty.Check), "the check of values that are too long for any entry is valid")
	}
}
