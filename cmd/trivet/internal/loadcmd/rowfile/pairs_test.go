package rowfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/kvfile"
)

// pairsOf returns the pairs as text.
func pairsOf(text string) (pairs []string, err error) {
	err = eachPair(text, func(p Row) error {
		pairs = append(pairs, fmt.Sprintf("%d %q=%q %d", p.Line, p.Key, p.Value, p.Lease))
		return nil
	}, ignore)
	return pairs, err
}

func ignore(int, string) {}

func eachPair(file string, visit func(Row) error, warn kvfile.WarnFunc) error {
	return Read(strings.NewReader(file), Options{}, visit, warn)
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
		pairs, err := pairsOf(file)
		require.NoError(t, err, name)
		require.Equal(t, two, pairs, name)
	}
	for _, file := range []string{"", "\r\n \n"} {
		_, err := pairsOf(file)
		require.ErrorIs(t, err, ErrEmpty)
	}
	for file, want := range map[string][]string{
		"Key, Value\nkey,1\n":                                 {`2 "key"="1" 0`},
		"\n\na,\"x\ny\"\n\nb,\n":                              {`3 "a"="x\ny" 0`, `6 "b"="" 0`},
		"\n{\"key64\":\"/w==\",\"value\":\"\",\"lease\":5}\n": {`2 "\xff"="" 5`},
		strings.Repeat(" ", 300) + "\na,\nb,1\n":              {`2 "a"="" 0`, `3 "b"="1" 0`},
		"Settings,\nvalue,key\n1,a\n":                         {`3 "a"="1" 0`},
		"Settings\n\nkey|value\ra|5\" pipe\r":                 {`4 "a"="5\" pipe" 0`},
		"a\t1\rb\t2\r":                                        {`1 "a"="1" 0`, `2 "b"="2" 0`},
		"a,1|2\n":                                             {`1 "a"="1|2" 0`},
		"value,key\n1,a\n":                                    {`2 "a"="1" 0`},
		",,\nkey,value,\na,1,\n,\n \t\n,,\nb,,\n":             {`3 "a"="1" 0`, `7 "b"="" 0`},
		" \n a,1\n\" \",\" \"\n":                              {`2 " a"="1" 0`, `3 " "=" " 0`},
		"\n  {\"key\":\"a\",\"value\":\"1\"}":                 {`2 "a"="1" 0`},
		"key,value\nname,value\na,1\t2\n":                     {`2 "name"="value" 0`, `3 "a"="1\t2" 0`},
		"sep=;\r\nkey;value\r\na;1,5\r\n":                     {`3 "a"="1,5" 0`},
		"\"a;b\",1\n":                                         {`1 "a;b"="1" 0`},
		"a,\"\"\"x\r\ny\r\"\r\nb,\"\r\n\"\r\n":                {`1 "a"="\"x\r\ny\r" 0`, `4 "b"="\r\n" 0`}, // a value keeps its line ends
		`{"key":"\ud83d\ude00\\ud800","value":"\ufffd"}`:      {`1 "😀\\ud800"="�" 0`},
	} {
		pairs, err := pairsOf(file)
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
		"a\t1,5\nb\t2,5\n":                     "the separator is ambiguous",
		"Name;Value\na;1\n":                    "line 1 may be a header",
		"key,val\na,1\n":                       "line 1 may be a header",
		"value,name\n1,a\n":                    "line 1 may be a header",
		"key,value\ngreeting,Hello,\n":         "line 2 has 3 columns, but earlier lines have 2",
		"greeting,Hello,\nb,2\n":               "line 2 has 2 columns, but earlier lines have 3",
		",a,1\n":                               "line 1 has 3 columns, expected a key and a value",
		"\"\"\na;1,5\n":                        "the separator is ambiguous",
		"\t1,5\n":                              "the separator is ambiguous",
		"b,2\nvalue,key\n1,a\n":                "line 2 is a header, but line 1",
		"key,value\na,1\nKey,Value\nb,2\n":     "line 3 is a header",
		"a,1\n\ufeffb,2\n":                     "line 2 begins with a byte order mark",
		"Settings,\nvalue,name\n1,a\n":         "line 2 may be a header",
		utf16le("a,1\r\n")[2:]:                 "UTF-16 without a byte order mark",
		`{"key":"a","value":"1"}` + "\n{":      "line 2: unexpected end of JSON",
		`{"key":"a"}`:                          "line 1: missing value: was the file written with --keys-only?",
		`{"revision":5,"items":[{"key":"a"}]}`: "line 1: missing key",
		`{"key":"a","value":"` + "\xe4" + `"}`: "line 1: not UTF-8 text",
		`{"key":"a\ud800","value":"1"}`:        "line 1: unpaired surrogate",
		`{"key":"a","value":"\\\uDC00\ud83d"}`: "line 1: unpaired surrogate",
		"{\"key\":\"a\",\n\"value\":\"1\"}":    "one object per line",
	} {
		_, err := pairsOf(file)
		require.ErrorContains(t, err, why, "%q", file)
	}
	stop := errors.New("stop")
	require.Equal(t, stop, eachPair("a,1", func(Row) error { return stop }, ignore))
}

func TestSpacesAroundACSVFieldAreKeptAndFlagged(t *testing.T) {
	var got []string
	require.NoError(t, eachPair("a b,1 2\nc ,3\nd, 4\n", func(r Row) error {
		got = append(got, fmt.Sprintf("%s=%s %v", r.Key, r.Value, r.Padded))
		return nil
	}, ignore))
	require.Equal(t, []string{"a b=1 2 false", "c =3 true", "d= 4 true"}, got)
}

func TestReadParsesTTLsAndJSONValuesInJSONLines(t *testing.T) {
	for line, want := range map[string]kvfile.Pair{
		`{"key":"a","value":"x","ttl":"30m"}`:               {Value: []byte("x"), TTL: 30 * time.Minute},
		`{"Key":"a","Value":"x","TTL":1.0005}`:              {Value: []byte("x"), TTL: 1001 * time.Millisecond},
		`{"key":"a","value":"x","ttl":"1 day 02:00:00"}`:    {Value: []byte("x"), TTL: 26 * time.Hour},
		`{"key":"a","value":"x","ttl":-1}`:                  {Value: []byte("x")},
		`{"key":"a","value":"","ttl":null}`:                 {Value: []byte{}},
		`{"key" : "a", "value" : {"id": 9007199254740993}}`: {Value: []byte(`{"id":9007199254740993}`)},
		`{"key":"a","json":"x"}`:                            {Value: []byte(`"x"`)},
	} {
		var got kvfile.Pair
		require.NoError(t, eachPair(line, func(p Row) error { got = p.Pair; return nil }, ignore), line)
		want.Key, want.Line = []byte("a"), 1
		require.Equal(t, want, got, line)
	}
	_, err := pairsOf(`{"key":"a","value":"x","ttl":1767323045}`)
	require.EqualError(t, err, `line 1: field "ttl": a TTL must be between 1ms and 3650 days`)
}

func TestOrdinaryPairsDrawNoWarning(t *testing.T) {
	for _, file := range []string{
		`{"key":"a","value":"x","ttl":-1}`,
		`a:1,"{""a"":""\n""}"`,
		`a:1,\xdeadbeef`,
		`a:1,C:\temp`,
		"color,blue\nsize,12\nk1,2\n",
		"key,value\nid,email\n1,2\n",
	} {
		var got strings.Builder
		warn := func(line int, text string) { fmt.Fprintln(&got, line, text) }
		require.NoError(t, eachPair(file, func(Row) error { return nil }, warn))
		require.Empty(t, got.String(), file)
	}
}

func FuzzPairs(f *testing.F) {
	f.Add("a,1\nb,2")
	f.Add(`{"key":"a","value":"1"}`)
	f.Add(utf16le("a;1"))
	f.Fuzz(func(t *testing.T, file string) {
		_ = eachPair(file, func(p Row) error {
			require.NotEmpty(t, p.Key)
			require.Positive(t, p.Line)
			return nil
		}, ignore)
	})
}

func TestSuspectKeysAndValuesAreRefusedUnlessAFlagSettlesThem(t *testing.T) {
	const consul = `{"key":"db/port","flags":0,"value":"NTQzMg=="}`
	columns, csv := Options{Columns: []string{"key", "value"}}, Options{Dialect: CSV}
	for _, c := range []struct {
		file, advice string
		settled      *Options
	}{
		{"id,email\n1,a@example.com\n", "line 1 may be a header.*--columns key,value", &columns},
		{"\nItem,Price\nA-1,3\nA-2,4\n", "line 2 may be a header.*--columns key,value", &columns},
		{`a:1,"caf\xc3\xa9"`, "--format csv", &csv},
		{`a:1,"one\ntwo"`, "--format csv", &csv},
		{"a:1\tone\\ntwo", "--format copy.*--format csv", &csv},
		{"price;1,5", "--separator", &Options{Separator: ';'}},
		{consul, "value64", nil},
		{"[" + consul + "]", "value64", nil},
	} {
		_, err := pairsOf(c.file)
		require.Error(t, err, c.file)
		require.Regexp(t, c.advice, err.Error())
		if c.settled != nil {
			require.NoError(t, Read(strings.NewReader(c.file), *c.settled, func(Row) error { return nil }, ignore), c.file)
		}
	}
}
