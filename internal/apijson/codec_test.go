package apijson

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnmarshalIgnoresUnknownFieldsAndTellsAnEmptyListFromAnAbsentOne(t *testing.T) {
	for text, present := range map[string]bool{
		`{"revision":1,"pools":[]}`:                            true,
		`{"revision":1,"pools":[{"new":[{}]}],"new":"\ud800"}`: true,
		`{"revision":1,"pools":null}`:                          false,
		`{"revision":1}`:                                       false,
	} {
		var doc Pools
		require.NoError(t, Unmarshal([]byte(text), &doc), text)
		require.EqualValues(t, 1, doc.Revision, text)
		require.Equal(t, present, doc.Pools != nil, text)
	}
}

func TestMarshalEscapesOnlyWhatJSONRequiresAndWritesEmptyLists(t *testing.T) {
	require.Equal(t, `{"id":"<&>\u0000`+"\u2028\ufffd"+`","state":"","partitions":0,"waiting_for":[]}`, string(Marshal(Drain{ID: "<&>\x00\u2028\xff"})))
	require.Equal(t, `{"revision":0,"pools":[]}`, string(Marshal(Pools{})))
}
