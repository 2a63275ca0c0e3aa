package jsonmerge

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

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
		"element changed":   {`[{"a":1,"x":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":1},{"a":3},{"a":4}]`, `[{"a":1,"x":1},{"a":3,"x":2},{"a":4}]`},
		"elements moved":    {`[{"a":1,"x":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":2},{"a":3}]`, `[{"a":2,"x":2},{"a":3}]`},
		"removed, changed":  {`[{"a":1,"x":1},{"a":2,"x":2}]`, `[{"a":1},{"a":2}]`, `[{"a":3}]`, `[{"a":3}]`},
		"fixed-size array":  {`[1,2,3]`, `[1,2]`, `[1,5]`, `[1,5]`},
	} {
		require.Equal(t, c.want, string(Sparse.Merge([]byte(c.stored), []byte(c.before), []byte(c.after))), name)
	}
}

// Each element is a string of members that the type knows. A stored element also has its position in "x".
func TestMergeNeverMovesUnknownFieldsToAnotherArrayElement(t *testing.T) {
	array := func(elements []string, unknown bool) []byte {
		var list []child
		for i, members := range elements {
			if unknown {
				members += fmt.Sprintf(`,"x":%d`, i+1)
			}
			list = append(list, child{value: []byte("{" + members + "}")})
		}
		return join('[', ']', list)
	}
	ranked := []string{`"rank":1,"city":"Oslo"`, `"rank":2,"city":"Rome"`}
	for name, c := range map[string]struct {
		before, after []string
		want          []int
	}{
		"reversed and renumbered":  {ranked, []string{`"rank":1,"city":"Rome"`, `"rank":2,"city":"Oslo"`}, []int{0, 0}},
		"prepended and renumbered": {ranked[:1], []string{`"rank":1,"city":"Bern"`, `"rank":2,"city":"Oslo"`}, []int{0, 0}},
		"shifted and renumbered":   {ranked, []string{`"rank":1,"city":"Rome"`, `"rank":2,"city":"Bern"`}, []int{0, 0}},
		"several positional members": {
			[]string{`"id":1,"y":10,"top":true,"at":{"city":"Oslo","n":1}`, `"id":2,"y":20,"top":false,"at":{"city":"Rome","n":1}`},
			[]string{`"id":1,"y":10,"top":true,"at":{"city":"Rome","n":2}`, `"id":2,"y":20,"top":false,"at":{"city":"Oslo","n":2}`}, []int{0, 0},
		},
		"the next step starts": {
			[]string{`"name":"build","state":"running"`, `"name":"test","state":"pending"`},
			[]string{`"name":"build","state":"done"`, `"name":"test","state":"running"`}, []int{1, 2},
		},
		"a successor is appended": {
			[]string{`"plan":"free","Status":"active"`}, []string{`"plan":"free","Status":"ended"`, `"plan":"pro","Status":"active"`}, []int{1, 0},
		},
		"states reversed and renumbered": {
			[]string{`"id":1,"state":"Ohio"`, `"id":2,"state":"Utah"`}, []string{`"id":1,"state":"Utah"`, `"id":2,"state":"Ohio"`}, []int{0, 0},
		},
		"replaced":           {[]string{`"id":"a","n":1`}, []string{`"id":"b","n":1`}, []int{0}},
		"ranks exchanged":    {ranked, []string{`"rank":2,"city":"Oslo"`, `"rank":1,"city":"Rome"`}, []int{1, 2}},
		"all incremented":    {[]string{`"id":1,"n":1`, `"id":2,"n":2`}, []string{`"id":1,"n":2`, `"id":2,"n":3`}, []int{1, 2}},
		"statuses exchanged": {[]string{`"id":7,"s":"on"`, `"id":9,"s":"off"`}, []string{`"id":7,"s":"off"`, `"id":9,"s":"on"`}, []int{1, 2}},
	} {
		var merged []struct{ X int }
		require.NoError(t, json.Unmarshal(Sparse.Merge(array(c.before, true), array(c.before, false), array(c.after, false)), &merged))
		var got []int
		for _, element := range merged {
			got = append(got, element.X)
		}
		assert.Equal(t, c.want, got, name)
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
		require.NoError(t, json.Unmarshal(Sparse.Merge([]byte(stored), before, after), &got))
		require.Equal(t, want, got)
	})
}
