package jsonmerge

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func declaresAllButX(document []byte) bool { return !bytes.Contains(document, []byte(`"x"`)) }

func TestMergeRewritesOnlyWhatChanged(t *testing.T) {
	for name, c := range map[string]struct{ stored, before, after, want string }{
		"nothing changed":   {` { "a" : 1.50, "x": 2 } `, `{"a":1.5}`, `{"a":1.5}`, `{ "a" : 1.50, "x": 2 }`},
		"unknown members":   {`{"x":[ 1 ], "\u0061":1,"b":{"y":2,"c":3}}`, `{"a":1,"b":{"c":3}}`, `{"a":2,"b":{"c":4}}`, `{"x":[ 1 ],"\u0061":2,"b":{"y":2,"c":4}}`},
		"rounded number":    {`{"id":9007199254740993,"n":1}`, `{"id":9007199254740992,"n":1}`, `{"id":9007199254740992,"n":2}`, `{"id":9007199254740993,"n":2}`},
		"removed and added": {`{"a":1,"x":2}`, `{"a":1}`, `{"b":1}`, `{"x":2,"b":1}`},
		"omitted zero":      {`{"a":0,"b":0}`, `{}`, `{"a":1}`, `{"a":1,"b":0}`},
		"missing member":    {`{"a":1}`, `{"a":1,"b":0}`, `{"a":2,"b":0}`, `{"a":2}`},
		"missing struct":    {`{}`, `{"s":{"a":0,"b":0}}`, `{"s":{"a":1,"b":0}}`, `{"s":{"a":1}}`},
		"omitted struct":    {`{"s":{"x":1}}`, `{}`, `{"s":{"a":1}}`, `{"s":{"x":1,"a":1}}`},
		"other case":        {`{"Name":"a","Tag":"t"}`, `{"name":"a","tag":"t"}`, `{"name":"b"}`, `{"Name":"b"}`},
		"case in a map":     {`{"A":1}`, `{"A":1}`, `{"A":1,"a":2}`, `{"A":1,"a":2}`},
		"other type":        {`null`, `{"a":0}`, `{"a":1}`, `{"a":1}`},
		"fixed-size array":  {`[1,2,3]`, `[1,2]`, `[1,5]`, `[1,5]`},
	} {
		merged, err := Sparse.Merge([]byte(c.stored), []byte(c.before), []byte(c.after), declaresAllButX)
		require.NoError(t, err, name)
		require.Equal(t, c.want, string(merged), name)
	}
}

func TestArrayElementsAreMatchedByIDOrValue(t *testing.T) {
	const fails = ""
	for name, c := range map[string]struct{ stored, before, after, want string }{
		"removed and edited": {`[{"id":1,"x":1},{"id":2,"x":2}]`, `[{"id":1},{"id":2}]`, `[{"id":2,"a":1}]`, `[{"id":2,"x":2,"a":1}]`},
		"ID in upper case":   {`[{"id":"a","x":1}]`, `[{"ID":"a"}]`, `[{"ID":"b"},{"ID":"a","a":1}]`, `[{"ID":"b"},{"id":"a","x":1,"a":1}]`},
		"another ID":         {`[{"id":1,"x":1}]`, `[{"id":1}]`, `[{"id":2}]`, `[{"id":2}]`},
		"moved and inserted": {`[{"a":1,"x":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":3},{"a":2},{"a":1}]`, `[{"a":3},{"a":2,"x":2},{"a":1,"x":1}]`},
		"removed":            {`[{"a":1,"x":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":2}]`, `[{"a":2,"x":2}]`},
		"neighbor edited":    {`[{"a":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":3},{"a":2}]`, `[{"a":3},{"a":2,"x":2}]`},
		"other spelling":     {`[{ "B":1.50, "a":"\u0061" }]`, `[{"a":"a","b":1.5}]`, `[{"a":"b","b":1.5}]`, `[{"a":"b","b":1.5}]`},
		"omitempty":          {`[{"a":1,"b":"","c":[]}]`, `[{"a":1}]`, `[{"a":2}]`, `[{"a":2}]`},
		"rounded and edited": {`[{"a":0.123456789}]`, `[{"a":0.12345679}]`, `[{"a":2}]`, `[{"a":2}]`},
		"numbers":            {`[0.123456789,1.0]`, `[0.12345679,1]`, `[3,1]`, `[3,1.0]`},
		"equal twins":        {`[{"x":1},{"x":1}]`, `[{},{}]`, `[{}]`, `[{"x":1}]`},

		"edited or replaced": {`[{"a":1,"x":1}]`, `[{"a":1}]`, `[{"a":2}]`, fails},
		"empty unknown":      {`[{"a":1,"x":false}]`, `[{"a":1}]`, `[{"a":2}]`, fails},
		"nested unknown":     {`[{"a":1,"b":[{"x":1}]}]`, `[{"a":1,"b":[{}]}]`, `[{"a":2,"b":[{}]}]`, fails},
		"rounded sibling":    {`[{"a":1,"b":0.123456789}]`, `[{"a":1,"b":0.12345679}]`, `[{"a":2,"b":0.12345679}]`, fails},
		"all incremented":    {`[{"a":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":2},{"a":3}]`, fails},
		"which twin":         {`[{"x":1},{"x":2}]`, `[{},{}]`, `[{}]`, fails},
		"which of three":     {`[{"x":1},{"x":2},{"x":1}]`, `[{},{},{}]`, `[{}]`, fails},
		"duplicate ID":       {`[{"id":1,"x":1}]`, `[{"id":1}]`, `[{"id":1,"a":1},{"id":1,"a":2}]`, fails},
		"ID not stored":      {`[{"a":1,"x":1}]`, `[{"id":0,"a":1}]`, `[{"id":0,"a":2}]`, fails},
		"ID not declared":    {`[{"a":1,"id":1}]`, `[{"a":1}]`, `[{"a":2}]`, fails},
		"dropped by decoder": {`[{"x":1},{"x":2}]`, `[{}]`, `[{"a":1}]`, fails},
	} {
		merged, err := Sparse.Merge([]byte(c.stored), []byte(c.before), []byte(c.after), declaresAllButX)
		if c.want == fails {
			assert.Error(t, err, name)
		} else if assert.NoError(t, err, name) {
			assert.Equal(t, c.want, string(merged), name)
		}
	}
}

// Elements are edited, inserted, removed and shuffled at random. Their values are never reused.
func TestUnknownMembersStayWithTheirElementOrTheMergeFails(t *testing.T) {
	type element struct {
		ID int `json:"id,omitempty"`
		A  int `json:"a"`
		X  int `json:"x,omitempty"`
	}
	encode := func(list []element, unknown bool) []byte {
		list = append([]element{}, list...)
		for i := range list {
			if !unknown {
				list[i].X = 0
			}
		}
		text, _ := json.Marshal(list)
		return text
	}
	r, serial := rand.New(rand.NewPCG(1, 2)), 0
	next := func() int { serial++; return serial }
	for range 5000 {
		var old, now []element
		risky := false
		for range r.IntN(5) {
			e := element{ID: next() * r.IntN(2), A: next(), X: next() * r.IntN(2)}
			old, risky = append(old, e), risky || e.ID == 0 && e.X != 0
			switch r.IntN(5) {
			case 0:
				continue
			case 1:
				e.A = next()
			case 2:
				now = append(now, element{ID: next() * r.IntN(2), A: next()})
			}
			now = append(now, e)
		}
		if r.IntN(2) == 0 {
			r.Shuffle(len(now), func(i, j int) { now[i], now[j] = now[j], now[i] })
		}
		merged, err := Sparse.Merge(encode(old, true), encode(old, false), encode(now, false), declaresAllButX)
		if err != nil {
			require.True(t, risky, "%v to %v can lose nothing", old, now)
		} else {
			require.JSONEq(t, string(encode(now, true)), string(merged), "from %v", old)
		}
	}
}

// For a type that represents every member, the merged document decodes to the modified value.
func FuzzMerge(f *testing.F) {
	f.Add(`{"a":[1,{"b":2}], "A":null}`, `{"a":[{"b":2},3],"c":{}}`)
	f.Add(` [1, 1, "é"]`, `[1,"\u00e9",1]`)
	f.Add(`{"a":1,"a":{"b":1}}`, `{"a":{"b":2}}`)
	f.Fuzz(func(t *testing.T, stored, modified string) {
		var was, want, got any
		if json.Unmarshal([]byte(stored), &was) != nil || json.Unmarshal([]byte(modified), &want) != nil {
			return
		}
		before, _ := json.Marshal(was)
		after, _ := json.Marshal(want)
		merged, err := Sparse.Merge([]byte(stored), before, after, func([]byte) bool { return true })
		if err != nil {
			t.Skip("a float64 cannot represent every number")
		}
		require.NoError(t, json.Unmarshal(merged, &got))
		require.Equal(t, want, got)
	})
}
