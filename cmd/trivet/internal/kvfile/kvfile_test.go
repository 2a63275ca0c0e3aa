package kvfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// read returns the pairs as text.
func read(text string) (pairs []string, err error) {
	err = Read(strings.NewReader(text), func(p Pair) error {
		pairs = append(pairs, fmt.Sprintf("%d %q=%q %d", p.Line, p.Key, p.Value, p.Lease))
		return nil
	}, ignore)
	return pairs, err
}

func ignore(int, string) {}

func utf16le(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestReadParsesCSVAndJSONLinesInEveryEncoding(t *testing.T) {
	two := []string{`1 "a"="1" 0`, `2 "b ü"="2,\"3\"" 0`}
	for name, file := range map[string]string{
		"CSV":            "a,1\nb ü,\"2,\"\"3\"\"\"\n",
		"no line end":    "a,1\nb ü,\"2,\"\"3\"\"\"",
		"CRLF":           "a,1\r\nb ü,\"2,\"\"3\"\"\"\r\n",
		"byte order":     "\ufeffa,1\nb ü,\"2,\"\"3\"\"\"\n",
		"UTF-16":         utf16le("a,1\r\nb ü,\"2,\"\"3\"\"\"\r\n"),
		"semicolons":     "a;1\nb ü;\"2,\"\"3\"\"\"\n",
		"JSON":           `{"key":"a","value":"1"}` + "\n" + `{"key":"b ü","value":"2,\"3\"","lease":0,"version":7}`,
		"JSON, UTF-16":   utf16le(`{"key":"a","value":"1"}` + "\r\n" + `{"key":"b ü","value":"2,\"3\""}` + "\r\n"),
		"JSON in base64": `{"key64":"YQ==","value64":"MQ=="}` + "\n" + `{"key":"b ü","value64":"MiwiMyI="}` + "\n\n",
	} {
		pairs, err := read(file)
		require.NoError(t, err, name)
		require.Equal(t, two, pairs, name)
	}
	for file, want := range map[string][]string{
		"":                       nil,
		"\r\n \n":                nil,
		"Key, Value\nkey,1\n":    {`2 "key"="1" 0`},
		"\n\na,\"x\ny\"\n\nb,\n": {`3 "a"="x\ny" 0`, `6 "b"="" 0`},
		"\n{\"key64\":\"/w==\",\"value\":\"\",\"lease\":5}\n": {`2 "\xff"="" 5`},
		strings.Repeat(" ", 300) + "\na,\nb,1\n":              {`2 "a"="" 0`, `3 "b"="1" 0`},
		"value,key\n1,a\n":                                    {`2 "a"="1" 0`},
		",,\nkey,value,\na,1,\n,\n \t\n,,\nb,,\n":             {`3 "a"="1" 0`, `7 "b"="" 0`},
		" \n a,1\n\" \",\" \"\n":                              {`2 " a"="1" 0`, `3 " "=" " 0`},
		"\n  {\"key\":\"a\",\"value\":\"1\"}":                 {`2 "a"="1" 0`},
		"key,value\nname,value\na,1\t2\n":                     {`2 "name"="value" 0`, `3 "a"="1\t2" 0`},
		"sep=;\r\nkey;value\r\na;1,5\r\n":                     {`3 "a"="1,5" 0`},
		"\"a;b\",1\n":                                         {`1 "a;b"="1" 0`},
		"a,\"\"\"x\r\ny\r\"\r\nb,\"\r\n\"\r\n":                {`1 "a"="\"x\r\ny\r" 0`, `3 "b"="\r\n" 0`}, // a value keeps its line ends
		`{"key":"\ud83d\ude00\\ud800","value":"\ufffd"}`:      {`1 "😀\\ud800"="�" 0`},
	} {
		pairs, err := read(file)
		require.NoError(t, err, file)
		require.Equal(t, want, pairs, "%q", file)
	}
}

func TestReadErrorsNameTheInvalidLine(t *testing.T) {
	for file, why := range map[string]string{
		"price;1,5\n":                          "the separator is ambiguous",
		`[{"key":"a","value":"b"}]`:            "line 1",
		"a,1\nb\n":                             "line 2 has 1 columns",
		"a,1\nb,2,3\n":                         "line 2 has 3 columns",
		"a,1\n,2\n":                            "line 2 has no key",
		"a,1\n\nb,\"2\n":                       "line 3: ",
		"a,1\nb,\xe4\n":                        "line 2: not UTF-8 text",
		"a,1\n5\" pipe,12\n":                   "line 2: ",
		"a\t1,5\nb\t2,5\n":                     "line 1 has a tab",
		"Name;Value\na;1\n":                    "line 1 may be a header: if so, name its columns key and value; otherwise add key;value as the first line",
		"key,val\na,1\n":                       "line 1 may be a header",
		"value,name\n1,a\n":                    "line 1 may be a header",
		"key,value\ngreeting,Hello,\n":         "line 2 has 3 columns, but earlier lines have 2",
		"greeting,Hello,\nb,2\n":               "line 2 has 2 columns, but earlier lines have 3",
		",a,1\n":                               "line 1 has 3 columns, expected a key and a value",
		"\"\"\na;1,5\n":                        "line 1 has 1 columns",
		"\t1,5\n":                              "line 1 has a tab",
		"Settings,\nvalue,key\n1,a\n":          "line 2 is a header but not the first line",
		"key,value\na,1\nKey,Value\nb,2\n":     "line 3 is a header",
		"a,1\n\ufeffb,2\n":                     "line 2 begins with a byte order mark",
		"Settings,\nvalue,name\n1,a\n":         "line 2 may be a header",
		utf16le("a,1\r\n")[2:]:                 "UTF-16 without a byte order mark",
		"a,1\rb,2\r":                           "line 1 ends with a bare carriage return",
		"a\t1\n":                               "separated by tabs",
		`{"key":"a","value":"1"}` + "\n{":      "line 2: unexpected end of JSON",
		`{"key":"a"}`:                          "line 1: missing value: was the file written with --keys-only?",
		`{"revision":5,"items":[{"key":"a"}]}`: "line 1: missing key",
		`{"key":"a","value":"` + "\xe4" + `"}`: "line 1: not UTF-8 text",
		`{"key":"a\ud800","value":"1"}`:        "line 1: unpaired surrogate",
		`{"key":"a","value":"\\\uDC00\ud83d"}`: "line 1: unpaired surrogate",
		"{\"key\":\"a\",\n\"value\":\"1\"}":    "one object per line",
	} {
		_, err := read(file)
		require.ErrorContains(t, err, why, "%q", file)
	}
	stop := errors.New("stop")
	require.Equal(t, stop, Read(strings.NewReader("a,1"), func(Pair) error { return stop }, ignore))
}

func TestSpacesAroundACSVFieldAreKeptAndFlagged(t *testing.T) {
	var got []Pair
	require.NoError(t, Read(strings.NewReader("a b,1 2\nc ,3\nd, 4\n"), func(p Pair) error { got = append(got, p); return nil }, ignore))
	require.Equal(t, []Pair{
		{Key: []byte("a b"), Value: []byte("1 2"), Line: 1},
		{Key: []byte("c "), Value: []byte("3"), Line: 2, Padded: true},
		{Key: []byte("d"), Value: []byte(" 4"), Line: 3, Padded: true},
	}, got)
}

func TestReadParsesTTLsAndJSONValuesInJSONLines(t *testing.T) {
	for line, want := range map[string]Pair{
		`{"key":"a","value":"x","ttl":"30m"}`:               {Value: []byte("x"), TTL: 30 * time.Minute},
		`{"Key":"a","Value":"x","TTL":1.0005}`:              {Value: []byte("x"), TTL: 1001 * time.Millisecond},
		`{"key":"a","value":"x","ttl":"1 day 02:00:00"}`:    {Value: []byte("x"), TTL: 26 * time.Hour},
		`{"key":"a","value":"x","ttl":-1}`:                  {Value: []byte("x")},
		`{"key":"a","value":"","ttl":null}`:                 {Value: []byte{}},
		`{"key" : "a", "value" : {"id": 9007199254740993}}`: {Value: []byte(`{"id":9007199254740993}`)},
		`{"key":"a","json":"x"}`:                            {Value: []byte(`"x"`)},
	} {
		var got Pair
		require.NoError(t, Read(strings.NewReader(line), func(p Pair) error { got = p; return nil }, ignore), line)
		want.Key, want.Line = []byte("a"), 1
		require.Equal(t, want, got, line)
	}
	_, err := read(`{"key":"a","value":"x","ttl":1767323045}`)
	require.EqualError(t, err, `line 1: field "ttl": a TTL must be between 1s and 3650 days`)
}

func TestReadWarnsOfLikelyHeadersAndIgnoredFields(t *testing.T) {
	for file, want := range map[string]string{
		"id,email\n1,a@example.com\n":                     `^1 this looks like a header, but is treated as the key "id"[^\n]*\n$`,
		"\nItem,Price\nA-1,3\nA-2,4\n":                    `^2 this looks like a header[^\n]*\n$`,
		`{"key":"a","value":"x","ttl":0}`:                 `^1 a ttl of 0 is read as no TTL`,
		`{"key":"a","value":"x","ttl":-1}`:                `^$`,
		`a:1,"caf\xc3\xa9"`:                               `^1 kept an escape`,
		`a:1,"one\ntwo"`:                                  `^1 kept an escape`,
		`a:1,"{""a"":""\n""}"`:                            `^$`,
		`a:1,\xdeadbeef`:                                  `^$`,
		`a:1,C:\temp`:                                     `^$`,
		"color,blue\nsize,12\nk1,2\n":                     `^$`,
		"key,value\nid,email\n1,2\n":                      `^$`,
		`{"key":"a","value":"x","version":2,"owner":"b"}`: `^1 ignored the field "owner"[^\n]*\n$`,
	} {
		var got strings.Builder
		warn := func(line int, text string) { fmt.Fprintln(&got, line, text) }
		require.NoError(t, Read(strings.NewReader(file), func(Pair) error { return nil }, warn))
		require.Regexp(t, want, got.String(), file)
	}
}

func FuzzRead(f *testing.F) {
	f.Add("a,1\nb,2")
	f.Add(`{"key":"a","value":"1"}`)
	f.Add(utf16le("a;1"))
	f.Fuzz(func(t *testing.T, file string) {
		_ = Read(strings.NewReader(file), func(p Pair) error {
			require.NotEmpty(t, p.Key)
			require.Positive(t, p.Line)
			return nil
		}, ignore)
	})
}

func TestBase64ValuesInAConsulExportCauseAnErrorOrWarning(t *testing.T) {
	const entry = `{"key":"db/port","flags":0,"value":"NTQzMg=="}`
	_, err := read("[" + entry + "]")
	require.ErrorContains(t, err, "value64")
	for file, warns := range map[string]bool{entry: true, `{"key":"a","flags":0,"value":"a b"}`: false, `{"key":"a","value":"NTQzMg=="}`: false} {
		var warnings string
		require.NoError(t, Read(strings.NewReader(file), func(p Pair) error {
			require.Contains(t, file, string(p.Value))
			return nil
		}, func(_ int, text string) { warnings += text }))
		require.Equal(t, warns, strings.Contains(warnings, "base64"), file)
	}
}
