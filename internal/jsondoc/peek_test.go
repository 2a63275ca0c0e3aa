package jsondoc

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// checkPeek compares Peek with Get, and reports whether Peek could tell.
func checkPeek(t *testing.T, text []byte, pointer Pointer, path Path) bool {
	var d Document
	got, ok := d.Peek(text, path)
	switch {
	case !ok:
	case d.Parse(text):
		require.Equal(t, string(d.Get(pointer)), string(got), "%q in %s", pointer, text)
	case got != nil:
		require.True(t, Valid(got), "%q in %s", pointer, text)
	}
	return ok
}

// confusingJSON returns a value whose names and strings look like members, braces and the ends of strings.
func confusingJSON(r *rand.Rand, depth int) string {
	texts := []string{`"a"`, `"b"`, `"a"`, `"b"`, `"ab"`, `""`, `"\"a"`, `"a\""`, `"\"a\":1"`, `"{"`, `"}"`, `"\\"`, `","`, `":"`, `"a/b"`, `"long enough to fill a word"`}
	if r.IntN(8) == 0 {
		texts = append(texts, `"\u0061"`, `"a\/b"`)
	}
	space := func() string { return []string{"", "", " ", "\n\t"}[r.IntN(4)] }
	var parts []string
	switch kind := r.IntN(6); {
	case depth == 0 || kind < 2 && depth < 4:
		for _, i := range r.Perm(len(texts))[:r.IntN(6)] {
			parts = append(parts, space()+texts[i]+space()+":"+space()+confusingJSON(r, depth+1))
		}
		return space() + "{" + strings.Join(parts, ",") + "}"
	case kind == 2 && depth < 4:
		for range r.IntN(3) {
			parts = append(parts, confusingJSON(r, depth+1))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case kind == 3:
		return []string{"1", "-2.5e3", "null", "true"}[r.IntN(4)]
	}
	return texts[r.IntN(len(texts))]
}

func TestPeekFindsWhatGetFinds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, pointer := range []Pointer{{"a"}, {"ab"}, {"a", "b"}, {"b", "a", "a"}, {"a/b"}, {"{"}, {","}, {":"}, {""}, {`"a`}, nil} {
		path, decided := NewPath(pointer), 0 // one Path for all documents, so that its hints are wrong in every way
		const documents = 5000
		for range documents {
			text := []byte(confusingJSON(r, 0))
			if checkPeek(t, text, pointer, path) {
				decided++
			}
			text[r.IntN(len(text))] = `"\{}[:`[r.IntN(6)]
			checkPeek(t, text[:len(text)-r.IntN(2)], pointer, path)
		}
		if path.names != nil {
			require.Greater(t, decided, documents/2, "%q", pointer)
		}
	}
}

func FuzzPeek(f *testing.F) {
	f.Add(`{"b":{"a":1},"\"a":"}","a":{"b":[2]}}`, "/a/b", uint8(20))
	f.Add(`{"x":"\\","\u0061":1}`, "/a", uint8(0))
	f.Fuzz(func(t *testing.T, text, field string, hint uint8) {
		pointer, _ := ParsePointer(field)
		path := NewPath(pointer)
		for i := range path.names {
			path.names[i].hint = int(hint)
		}
		checkPeek(t, []byte(text), pointer, path)
	})
}
