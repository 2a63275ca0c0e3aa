package jsonobj

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEqualIgnoresOnlyTheNotationOfDocuments(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{`{"a":1.50,"b":["é",null]}`, ` {"b": ["\u00e9", null], "a": 15e-1}`}: true,
		{"\xff", "\xff"}: true,
		{`[9007199254740993]`, `[9007199254740992]`}: false,
		{`[1e999]`, `[2e999]`}:                       false,
		{`[1]`, `["1"]`}:                             false,
		{`[1,2]`, `[2,1]`}:                           false,
		{`[{}]`, `[null]`}:                           false,
		{`{"a":null}`, `{}`}:                         false,
		{`{"a":1,"a":2}`, `{"a":2}`}:                 false,
		{`["\ud800"]`, `["\ud801"]`}:                 false,
		{`{} x`, `{}`}:                               false,
		{`1.1`, `1.10`}:                              false,
		{``, `null`}:                                 false,
	} {
		require.Equal(t, want, Equal([]byte(pair[0]), []byte(pair[1])), pair)
		require.Equal(t, want, Equal([]byte(pair[1]), []byte(pair[0])), pair)
	}
}
