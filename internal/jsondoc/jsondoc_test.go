package jsondoc

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

var samples = []string{
	``, ` `, `null`, `nul`, `true `, ` false`, `truex`, `0`, `-0`, `-0.0e999999999999`, `01`, `-`, `1.`, `.5`, `+1`, `1e`, `19.90`, `1.99e1`, `-19.9`, `100`, `0.001`,
	`1e308`, `10e308`, `1e-308`, `0.1e-308`, `12345678901234567890123456789012345678`, `123456789012345678901234567890123456789`, `"19.90"`, `"019"`,
	`""`, `"Ab\u0000\n"`, `"\u00e9"`, `"é"`, "\"\xff\"", "\"\t\"", `"\x"`, `"\ud83d\ude00"`, `"\ud83d"`, `"\ude00"`, `"\ud83d\u0041"`, `"\ufffd"`, `"\u+123"`, "\ufeff{}",
	`"2026-01-02T03:04:05Z"`, `"2026-01-02 04:04:05.0000000009+01:00"`, `"2016-12-31t23:59:60z"`, `"2026-02-29T00:00:00Z"`, `"2026-01-02T03:04:05+01"`, `"2026-01-02"`,
	`[]`, `[1,]`, `[,1]`, `[{"a":1,"a":2}]`, `[{"a":1},{"a":2}]`, `{}`, `{ }`, `{,}`, `{"a"}`, `{"a":1,}`, `{"a":1,"\u0061":2}`, `{"a":{"a":1},"b":null}`, `{a:1}`,
	"{\n  \"z\" : 1.50 ,\n  \"a\": {\"b\": [1, {\"c\": 2}]},\n  \"gone\": 1\n}\n", `{"a":7}`, `{"a":{"n":null,"b":null}}`,
	strings.Repeat("[", MaxDepth) + strings.Repeat("]", MaxDepth), strings.Repeat("[", MaxDepth+1) + strings.Repeat("]", MaxDepth+1),
}

func parsed(t testing.TB, text string) *Document {
	d := new(Document)
	require.True(t, d.Parse([]byte(text)), text)
	return d
}

// The results are part of the state machine, so the golden file must never change.
func TestParseEncodeMergeAndSetResultsMatchTheGoldenFile(t *testing.T) {
	var out bytes.Buffer
	patch := parsed(t, `{"gone":null,"new":{"x":null,"y":1},"a":{"n":2}}`)
	for _, s := range samples {
		var d Document
		if fmt.Fprintf(&out, "%q", s); !d.Parse([]byte(s)) {
			out.WriteString(" invalid\n")
			continue
		}
		show := func(name string) func([]byte, bool) {
			return func(encoded []byte, ok bool) {
				if ok {
					fmt.Fprintf(&out, " %s=%x", name, encoded)
				}
			}
		}
		show("scalar")(AppendScalar(nil, d.Get(nil)))
		show("folded")(AppendText(nil, d.Get(nil), true))
		show("decimal")(AppendDecimal(nil, d.Get(nil)))
		show("time")(AppendTime(nil, d.Get(nil)))
		if d.CanSet(Pointer{"a"}) {
			fmt.Fprintf(&out, " merged=%q set=%q", d.Merge(patch), d.Set([]Assignment{{Pointer{"\"\n"}, []byte("1")}, {Pointer{"a"}, []byte("2")}}))
		}
		out.WriteByte('\n')
	}
	if os.Getenv("TRIVET_WRITE_GOLDEN") != "" {
		require.NoError(t, os.WriteFile("testdata/behavior.golden", out.Bytes(), 0o644))
	}
	want, err := os.ReadFile("testdata/behavior.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), out.String())
}

var escapes = regexp.MustCompile(`\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F]..)|\\.`)

// referenceValid adds the package's restrictions to encoding/json.
func referenceValid(text []byte) bool {
	if !json.Valid(text) || !utf8.Valid(text) {
		return false
	}
	for _, m := range escapes.FindAllSubmatch(text, -1) {
		if m[1] != nil {
			return false
		}
	}
	tokens := json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	var value func(depth int) bool
	value = func(depth int) bool {
		token, _ := tokens.Token()
		open, container := token.(json.Delim)
		if !container {
			return true
		}
		for seen := map[json.Token]bool{}; tokens.More(); {
			if open == '{' {
				name, _ := tokens.Token()
				if seen[name] {
					return false
				}
				seen[name] = true
			}
			if !value(depth + 1) {
				return false
			}
		}
		_, _ = tokens.Token()
		return depth < MaxDepth
	}
	return value(0)
}

func decode(t testing.TB, text []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	require.NoError(t, d.Decode(&v))
	return v
}

func referenceMerge(target, patch any) any {
	changes, ok := patch.(map[string]any)
	if !ok {
		return patch
	}
	object, ok := target.(map[string]any)
	if !ok {
		object = map[string]any{}
	}
	for name, change := range changes {
		if change == nil {
			delete(object, name)
		} else {
			object[name] = referenceMerge(object[name], change)
		}
	}
	return object
}

func FuzzAgainstEncodingJSON(f *testing.F) {
	for i, s := range samples {
		f.Add([]byte(s), []byte(samples[len(samples)-3-i%4]))
		f.Add([]byte(samples[len(samples)-5]), []byte(s))
	}
	f.Fuzz(func(t *testing.T, text, patch []byte) {
		var d, p Document
		valid := d.Parse(text)
		require.Equal(t, referenceValid(text), valid)
		if !valid {
			return
		}
		var walk func(path Pointer, want any)
		walk = func(path Pointer, want any) {
			require.Equal(t, want, decode(t, d.Get(path)))
			object, isObject := want.(map[string]any)
			extra := append(path[:len(path):len(path)], "\x00\"")
			require.Equal(t, isObject, d.CanSet(extra))
			if isObject {
				require.Equal(t, "7", string(parsed(t, string(d.Set([]Assignment{{extra, []byte("7")}}))).Get(extra)))
			}
			for name, member := range object {
				walk(append(path[:len(path):len(path)], name), member)
			}
		}
		walk(nil, decode(t, text))
		AppendScalar(nil, d.Get(nil))
		AppendDecimal(nil, d.Get(nil))
		AppendTime(nil, d.Get(nil))
		if p.Parse(patch) {
			merged := d.Merge(&p)
			require.True(t, Valid(merged), "%s", merged)
			require.Equal(t, referenceMerge(decode(t, text), decode(t, patch)), decode(t, merged))
		}
	})
}

// requireOrder checks that encodings sort as compare says, also when more follows them.
func requireOrder(t *testing.T, encode func(out, value []byte) ([]byte, bool), a, b string, compare int) {
	x, okA := encode(nil, []byte(a))
	y, okB := encode(nil, []byte(b))
	require.True(t, okA && okB, "%s %s", a, b)
	require.Equal(t, compare, bytes.Compare(x, y), "%s %s", a, b)
	require.True(t, compare == 0 || !bytes.HasPrefix(x, y) && !bytes.HasPrefix(y, x), "%s %s", a, b)
	require.NotEqual(t, byte(0xff), x[0], "queries use it as an upper bound")
}

func TestEncodingsSortLikeTheirValues(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	decimal := func() (string, *big.Rat) {
		s := pick("", "-") + pick("0", "1", "10", "19", "199", "9007199254740993") + pick("", ".0", ".9", ".90", ".09", ".199") + pick("", "", "e1", "E-1", "e+2", "e-290")
		n, _ := new(big.Rat).SetString(s)
		return s, n
	}
	instant := func() (string, time.Time) {
		at := time.Unix(r.Int64N([]int64{3, 4e8, 3e11}[r.IntN(3)])-6e10*int64(r.IntN(2)), r.Int64N(3)*100_000_007)
		if at.Year() > 9998 {
			at = at.AddDate(-5000, 0, 0)
		}
		return `"` + at.In(time.FixedZone("", (r.IntN(49)-24)*1800)).Format(time.RFC3339Nano) + `"`, at
	}
	text := func() (string, string) {
		s := pick("", "a", "\x00", "\x01", "é") + pick("", "a", "\x00", "\U0010ffff")
		quoted, _ := json.Marshal(s)
		return string(quoted), s
	}
	for range 3000 {
		a, x := decimal()
		b, y := decimal()
		requireOrder(t, AppendDecimal, a, `"`+b+`"`, x.Cmp(y))
		a, early := instant()
		b, late := instant()
		requireOrder(t, AppendTime, a, b, early.Compare(late))
		a, s := text()
		b, u := text()
		requireOrder(t, func(out, value []byte) ([]byte, bool) { return AppendText(out, value, false) }, a, b, strings.Compare(s, u))
	}
}

func TestJSONPointersParseAndNeverIndexArrays(t *testing.T) {
	for text, want := range map[string]Pointer{"": nil, "/": {""}, "/a/b": {"a", "b"}, "/a~1b/~01": {"a/b", "~1"}} {
		p, ok := ParsePointer(text)
		require.True(t, ok, text)
		require.Equal(t, want, p)
	}
	for _, text := range []string{"a", "/~", "/~2", "/\xff"} {
		_, ok := ParsePointer(text)
		require.False(t, ok, text)
	}
	require.Nil(t, parsed(t, `{"a":[{"b":1}]}`).Get(Pointer{"a", "0"}))
	require.Nil(t, parsed(t, `{"a":[{"b":1}],"b":2}`).Get(Pointer{"a", "b"}))
}

// Strings are scanned a word at a time, and the rest byte by byte.
func TestStringScannerHandlesEveryByteAtEveryOffset(t *testing.T) {
	const size = 19
	for c := range 256 {
		for offset := range size {
			for _, filler := range []string{"a", "!", "]", " "} { // next to the special bytes, so a borrow would show
				text := []byte(`"` + strings.Repeat(filler, size) + `"`)
				text[1+offset] = byte(c)
				require.Equal(t, referenceValid(text), Valid(text), "%q", text)
			}
		}
	}
}

func TestOnlyEqualNamesInTheSameObjectAreDuplicates(t *testing.T) {
	names := []string{``, `a`, `\u0061`, `axbxc`, `aybyc`, `a\u0078bxc`, `é`, `\u00e9`}
	for _, a := range names {
		for _, b := range names {
			text := []byte(`{"` + a + `":{"` + b + `":1},"other":[],"` + b + `":2}`)
			require.Equal(t, referenceValid(text), Valid(text), "%s", text)
		}
	}
}
