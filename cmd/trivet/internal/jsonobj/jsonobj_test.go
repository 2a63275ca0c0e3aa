package jsonobj

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func TestCheckDocument(t *testing.T) {
	nested := func(depth int) []byte { return []byte(strings.Repeat("[", depth) + strings.Repeat("]", depth)) }
	require.NoError(t, CheckDocument(nested(MaxDepth)))
	require.ErrorContains(t, CheckDocument(nested(MaxDepth+1)), "nested more than 32")
	require.NoError(t, CheckDocument([]byte(`{"a":{"a":"a"},"b":[{"b":1},{"b":"\":"}]}`)))
	require.ErrorContains(t, CheckDocument([]byte(`{"x":[{"a":{},"\u0061":2}]}`)), `field "a" appears twice`)
}

func TestSplitAgreesWithCompactAndMembers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(options ...string) string {
		token := options[r.IntN(len(options))]
		if r.IntN(12) == 0 {
			token += string(" \t\r\n}"[r.IntN(5)])
		}
		return token
	}
	var s Splitter
	for range 20_000 {
		fields := make([]string, r.IntN(4))
		for i := range fields {
			fields[i] = pick(`"a"`, `"\u0061"`, `"\\u0061"`, `""`, `"b c"`, `"\""`) + pick(":") + pick(`1`, `"x, }"`, `{"a":{"b":2}}`, `[{"c":3}]`, `[ ]`, `{}`)
		}
		text := []byte(pick("") + pick("{", "{", "{", "[") + strings.Join(fields, pick(",")) + pick("}", "}", "}", "]"))
		document, members := s.Split(text)
		if want, err := Compact(text); err != nil || CheckDocument(want) != nil || want[0] != '{' {
			require.Nil(t, document, "%q", text)
		} else {
			clear(text)
			require.Equal(t, want, document)
			require.Equal(t, Members(want), append([]Member(nil), members...))
		}
	}
}

func FuzzMembersMatchEncodingJSON(f *testing.F) {
	f.Add(`{"a" : [1,{"b":"}"}], "c\"\\":null, "":1e5}`)
	f.Add(`{}`)
	f.Add("\x01\t\"\\")
	f.Fuzz(func(t *testing.T, text string) {
		if utf8.ValidString(text) {
			quoted := AppendString(nil, text)
			require.True(t, json.Valid(quoted))
			require.Equal(t, text, Unquote(quoted))
		}
		compact, err := Compact([]byte(text))
		if err != nil {
			return
		}
		invalid := CheckDocument(compact)
		if compact[0] != '{' {
			return
		}
		want, got := map[string]json.RawMessage{}, map[string]json.RawMessage{}
		require.NoError(t, json.Unmarshal(compact, &want))
		members := Members(compact)
		for _, m := range members {
			got[m.Name] = m.Value
		}
		require.Equal(t, want, got)
		if len(members) > len(want) {
			require.Error(t, invalid)
		}
	})
}

func TestUnquoteReplacesUnpairedSurrogatesAsEncodingJSONDoes(t *testing.T) {
	for _, value := range []string{`"\ud800"`, `"\udc00\ud800x"`, `"\ud800\u0041"`, `"\ud800\ud83d\ude00\"\\"`} {
		var want string
		require.NoError(t, json.Unmarshal([]byte(value), &want))
		require.Equal(t, want, Unquote([]byte(value)))
	}
}
