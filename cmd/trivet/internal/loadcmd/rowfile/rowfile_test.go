package rowfile

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"golang.org/x/text/encoding/charmap"
	"trivet/cmd/trivet/internal/jsonobj"
)

// read returns a line for each row and warning, followed by the error. The key defaults to u/{id}.
func read(file string, o Options) string {
	if o.Key == nil {
		o.Key = mustTemplate("u/{id}")
	}
	var out strings.Builder
	err := Read(strings.NewReader(file), o, func(r Row) error {
		switch {
		case r.Err != nil:
			fmt.Fprintf(&out, "%d bad: %v\n", r.Line, r.Err)
		case r.Expired || r.TTL != 0:
			fmt.Fprintf(&out, "%d %s %v %v\n", r.Line, r.Key, r.TTL, r.Expired)
		case !r.ExpiresAt.IsZero():
			fmt.Fprintf(&out, "%d %s expires %d\n", r.Line, r.Key, r.ExpiresAt.UnixMilli())
		default:
			fmt.Fprintf(&out, "%d %s %s\n", r.Line, r.Key, r.Value)
		}
		return nil
	}, func(line int, text string) { fmt.Fprintf(&out, "%d warning: %s\n", line, text) })
	if err != nil {
		fmt.Fprintf(&out, "error: %v\n", err)
	}
	return out.String()
}

func mustTemplate(text string) Template {
	t, err := ParseTemplate(text)
	if err != nil {
		panic(err)
	}
	return t
}

func utf16le(text string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		b = binary.LittleEndian.AppendUint16(b, unit)
	}
	return string(b)
}

func TestAPostgreSQLCSVExportBecomesTypedDocuments(t *testing.T) {
	require.Equal(t, `2 u/9223372036854775807 {"id":9223372036854775807,"zip":"01067","note":null,"ok":true,"at":"2026-01-02T03:04:05.6Z","doc":{"a":[1,2.50]}}
3 u/2 {"id":2,"zip":"","note":"a\u000d\n\"b\"","ok":false,"at":"2026-01-01T21:34:05Z","doc":null}
5 u/3 {"id":3,"zip":null,"note":"NULL","ok":null,"at":null,"doc":"x"}
`, read(`id,zip,note,ok,at,doc,secret
9223372036854775807,01067,,t,2026-01-02 03:04:05.6+00,"{""a"": [1, 2.50]}",s
2,"","a`+"\r\n"+`""b""",f,2026-01-02 03:04:05+05:30,,s
3,\N,"NULL",,,"""x""",s
`, Options{Types: map[string]Type{"id": Integer, "ok": Boolean, "at": Time, "doc": JSON}, Omit: []string{"secret"}, Null: `\N`}))
}

func TestARowYieldsTheSameDocumentInEveryFileFormatAndEncoding(t *testing.T) {
	for name, c := range map[string]struct {
		file string
		line int
		o    Options
	}{
		"plain":               {file: "id,name,price\n1,Zoë,1234.5", line: 2},
		"BOM and CRLF":        {file: "\ufeffid,name,price\r\n1,Zoë,\"1,234.5\"\r\n", line: 2},
		"CR":                  {file: "id,name,price\r\r1,Zoë,1234.5\r", line: 3},
		"sep=":                {file: "sep=;\r\nid;name;price\r\n1;Zoë;1.234,5\r\n", line: 3},
		"UTF-16 with tabs":    {file: utf16le("id\tname\tprice\r\n1\tZoë\t1234,5\r\n"), line: 2},
		"empty cells":         {file: ";;;;\n;id;name;price;\n;1;Zoë;1 234,5;\n;;;;\n", line: 3},
		"spaces":              {file: "id, name, price\n1, \"Zoë\" , 1234.5\n", line: 2},
		"no header":           {file: "1|Zoë|1234.5\n", line: 1, o: Options{Columns: []string{"id", "name", "price"}}},
		"header anyway":       {file: "ID,Name,Price\n1,Zoë,1234.5\n", line: 2, o: Options{Columns: []string{"id", "name", "price"}}},
		"Windows-1252":        {file: "id,name,price\n1,Zo\xeb,1234.5\n", line: 2, o: Options{Encoding: charmap.Windows1252}},
		"BOM wins":            {file: "\ufeffid,name,price\n1,Zoë,1234.5\n", line: 2, o: Options{Encoding: charmap.Windows1252}},
		"JSON Lines":          {file: "\n" + `{"id":"1","name":"Zoë","price":1234.5}` + "\r\n", line: 2},
		"JSON array":          {file: `[{"id":"1","name":"Zoë","price":"1234.5"}]`, line: 1},
		"indented, in UTF-16": {file: utf16le("[\n {\n  \"id\": \"1\",\n  \"name\": \"Zoë\",\n  \"price\": 1234.5\n }\n]\n[]"), line: 2},
	} {
		c.o.Types = map[string]Type{"price": Decimal}
		require.Equal(t, fmt.Sprintf(`%d u/1 {"id":"1","name":"Zoë","price":1234.5}`+"\n", c.line), read(c.file, c.o), name)
	}
}

func TestIgnoredOrInvalidInputIsAlwaysReported(t *testing.T) {
	for file, want := range map[string][]string{
		"Users, 2026;\n\nID;a\n1;x\n":        {`1 warning: ignored "Users, 2026" above the header`, `4 u/1 {"ID":"1","a":"x"}`},
		",id\n0,1\n":                         {`2 warning: ignored column 1`, `2 u/1 {"id":"1"}`},
		"id,a\n1,NULL\n":                     {`error: line 2: column "a" has NULL`},
		"id,a\n1,y\n2,x \n":                  {`2 u/1`, `3 warning: kept the spaces`, `3 u/2 {"id":"2","a":"x "}`},
		"id,a\n1,x,\n2\n,x\nid,a\n3,5\" x\n": {`2 bad: the row has 3 columns`, `3 bad: the row has 1 of 2`, `4 bad: the key column "id" is empty`, `5 bad: the row repeats`, `6 u/3`},
		"id,a,\n1,x,y\n2,\"x\"y,\n3,\xe4,\n": {`2 bad: column 3 has a value but no name`, `3 bad: unexpected text after`, `4 bad: not UTF-8`},
		"id\n1.23457E+18\n":                  {`2 bad: column "id": invalid value "1.23457E+18": a spreadsheet`},
		"id,a\n1,x\n2,\"y\n3,z\n":            {`2 u/1`, `error: line 3: a quoted field has no closing quote`},
		"1,x\n2,y\n":                         {`error: no header has the key columns ["id"]; line 1 has ["1" "x"]`},
		"# users\n{\"id\":1}\n":              {`error: the input looks like JSON`},
		"id,a,a\n":                           {`error: line 1: two columns are named "a"`},
		"PK\x03\x04":                         {`error: this is a workbook`},
		"":                                   {`error: the input is empty`},

		`{"id":1}` + "\n" + `{"id":2` + "\n5\n" + `{"a":1}` + "\n" + `{"id":3,"id":4}` + "\n" + `{"id":"\ud800"}` + "\n" + `{"id":5}`: {
			`1 u/1`, `2 bad: invalid JSON`, `3 bad: expected a JSON object`, `4 bad: the key field "id" is missing`, `5 bad: field "id" appears twice`, `6 bad: invalid JSON: unpaired`, `7 u/5`,
		},
		"[{\"id\":1},null,\n{\"id\":[2]},\n": {`1 u/1`, `1 bad: expected a JSON object`, `2 bad: the key field "id" is an object`, `error: line 3: the array has no closing bracket`},
		"[{\"id\":1}\n{\"id\":2}]":           {`1 u/1`, `error: line 2: invalid JSON: expected , or ]`},
		`{"users":[{"id":1}]}`:               {`1 bad: the key field "id" is missing: the row has ["users"]`, `error: no row has the field "id"`},

		"id\n\"" + strings.Repeat("x", maxRowBytes):  {`error: line 2: the row exceeds 16 MiB`},
		`{"id":"` + strings.Repeat("x", maxRowBytes): {`error: line 1: the row exceeds 16 MiB`},
	} {
		got := strings.Split(strings.TrimSuffix(read(file, Options{}), "\n"), "\n")
		require.Len(t, got, len(want), "%.80q", file)
		for i := range want {
			require.True(t, strings.HasPrefix(got[i], want[i]), "%.80q: got %q, want %q", file, got[i], want[i])
		}
	}
}

// A misspelled --omit would otherwise store the column that was meant to stay out.
func TestOptionsMustNameExistingColumns(t *testing.T) {
	for _, o := range []Options{{Omit: []string{"pasword"}}, {Types: map[string]Type{"pasword": Text}}, {TTLColumn: "pasword"}} {
		require.Contains(t, read("id,password\n1,x\n", o), `error: there is no column "pasword"`)
		require.Contains(t, read(`{"id":1,"password":"x"}`, o), `error: no row has the field "pasword"`)
	}
}

func TestKeyTemplatesExpandColumnsAndRejectBadSyntax(t *testing.T) {
	o := Options{Key: mustTemplate("{{{ Customer ID }}}/{n:04}")}
	require.Equal(t, `2 {a}/0042 {"customer id":"a","n":"42"}
3 bad: key column "n": "12345" is not an unsigned number of up to 4 digits
`, read("customer id,n\na,42\nb,12345\n", o))
	for text, why := range map[string]string{"users/": "names no column", "users/{id": "unmatched {", "{}": "empty braces"} {
		_, err := ParseTemplate(text)
		require.ErrorContains(t, err, why)
	}
}

func TestTTLColumnAcceptsDurationsAndTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock starts on 1 January 2000
		require.Equal(t, `2 u/1 30m0s false
3 u/2 1m30s false
4 u/3 1h0m0s false
5 u/4 200ms false
6 u/5 0s true
7 u/6 {"id":"6"}
8 u/7 {"id":"7"}
9 bad: column "end": invalid value "0": a TTL must be between 1ms and 3650 days
`, read("id,end\n1,30 min\n2,90\n3,2000-01-01 01:00:00+00\n4,2000-01-01T00:00:00.2Z\n5,1999-12-31\n6,\n7,infinity\n8,0\n",
			Options{TTLColumn: "end", Omit: []string{"end"}}))
	})
}

func TestDateColumnsKeepTheirCalendarDayInAnyTimeZone(t *testing.T) {
	for _, name := range []string{"Europe/Berlin", "America/Sao_Paulo"} { // the latter skipped this midnight
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		for _, day := range []string{"2018-11-04", "4.11.2018 00:00:00", "2018-11-04T00:00:00+09:00"} {
			require.Contains(t, read("id,d\n1,"+day, Options{Zone: zone, Types: map[string]Type{"d": typeNames["date"]}}), `"2018-11-04T00:00:00Z"`)
		}
		require.NotContains(t, read("id,d\n1,2018-11-04", Options{Zone: zone, Types: map[string]Type{"d": Time}}), "bad")
	}
}

func TestExpiryColumnAcceptsTimesButNotDurations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock starts on 1 January 2000
		for text, want := range map[string]string{
			"1893456000": "expires 1893456000000", "1893456000.25": "expires 1893456000250", "1893456000001": "expires 1893456000001",
			"2030-01-01 01:00:00+01": "expires 1893456000000", "1999-12-31": "0s true", "infinity": `{"id"`, "": `{"id"`, "3600": "use --ttl-column",
		} {
			require.Contains(t, read("id,End\n1,"+text, Options{ExpiryColumn: "end"}), want)
		}
		require.Contains(t, read("id,end\n1,1893456000", Options{TTLColumn: "end"}), "use --expiry-column")
	})
}

func TestAKeyCanNameANestedField(t *testing.T) {
	const row = `{"_id":{"$oid":"5f"}}`
	o := Options{Key: mustTemplate("u/{_id.$oid}")}
	require.Equal(t, "1 u/5f "+row+"\n", read(row, o))
	o.Omit = []string{"_id.$oid"}
	require.Contains(t, read(row, o), "error:", "the field would be stored")
}

func TestDoublyEscapedJSONStringsNeedAFormat(t *testing.T) {
	for text, doubled := range map[string]bool{`a\\nb`: true, `C:\\\\x`: true, `a\nb`: false, `C:\\Users\\tom`: false, `C:\\temp`: false, `ab`: false} {
		require.Equal(t, doubled, strings.Contains(read(`{"id":"`+text+`"}`, Options{}), "--format json"), text)
		require.NotContains(t, read(`{"id":"`+text+`"}`, Options{Dialect: PlainJSON}), "error", text)
	}
}

// The first line of a file never takes the fast path.
func TestFastAndSlowPathsReadAJSONLineAlike(t *testing.T) {
	for _, line := range []string{`{ "id": 1, "a" : [ "x y" ] }` + "\r", `{"\u0069d":1}`, `{"id":1,"id":2}`, `{"id":1,"n":"5","x":1}`, `{"id":1,"trivet_key":"k"}`} {
		for _, o := range []Options{{}, {Omit: []string{"id"}}, {Types: map[string]Type{"id": Text}}} {
			rows := strings.Split(read(strings.Repeat(line+"\n", 2), o), "\n")
			require.Equal(t, rows[0][1:], rows[1][1:])
		}
	}
}

func TestCellsThatASpreadsheetWouldConvertGetALeadingApostrophe(t *testing.T) {
	cell := func(value string) string {
		w := Writer{Format: SpreadsheetCSV}
		return string(w.appendLine(nil, []jsonobj.Member{{Value: []byte(value)}}, false))
	}
	for _, text := range []string{"=1+1", " =A1", "+49 30", "-x", "@a", "01067", "1e5", "1/2", "SEPT2", "3:00 PM", "2026-01-02", "$5", "True", "'a", "#N/A",
		"１２", "٣", "−5", "2026-01-02T03:04:05Z"} {
		require.Equal(t, `"'`+text+`"`, cell(`"`+text+`"`))
	}
	require.Equal(t, `"'9007199254740993"`, cell("9007199254740993"))
	for _, value := range []string{`"ann"`, `"May"`, `"a@b.c"`, `"12 High St"`, `"users/1"`, `""`, "-19.90", "true", "59.96999999999999", "12.5000000000000000"} {
		require.Equal(t, value, cell(value))
	}
}

func TestSpreadsheetTotalsRowIsABadRow(t *testing.T) {
	require.Contains(t, read("id,n\n1,2\nTotal:,2\n", Options{}), "3 bad: this looks like a row of totals")
}

func TestFieldsNamedLikeTheBase64ColumnsLoadWhole(t *testing.T) {
	o := Options{Key: mustTemplate("{trivet_key}")}
	for _, fields := range []string{
		`"name":"ann","trivet_value64":"aGk="`, `"name":"ann","trivet_value64":"/w=="`, `"trivet_value64":"aGk="`,
		`"trivet_value64":"?"`, `"trivet_value64":7`, `"trivet_value64":""`, `"trivet_key64":"/w=="`,
		`"trivet_key64":"/w==","trivet_value64":"/w=="`,
	} {
		require.Equal(t, "1 k {"+fields+"}\n", read(`{"trivet_key":"k",`+fields+"}\n", o))
	}
	require.Equal(t, "2 k {\"trivet_key64\":\"/w==\",\"name\":\"ann\",\"trivet_value64\":\"aGk=\"}\n3 l {\"name\":\"bob\"}\n4 m \xff\n5 \xff hi\n",
		read("trivet_key,trivet_key64,name,trivet_value64\nk,/w==,ann,aGk=\nl,,bob,\nm,,,/w==\n,/w==,,aGk=\n", o))
	require.Equal(t, "1 u/1 hi\n", read(`{"id":1,"trivet_value64":"aGk="}`, Options{}), "only an export can have such fields")
}

func TestOnlyAKeyColumnOfWholeNumbersIsTakenForFloats(t *testing.T) {
	for ids, refused := range map[string]bool{
		"7.0": true, "6 7.0": true, "-1.0 7.0": true, "6.0 7.0 nan": true, "6.0 7.0 1e+16": true,
		"6 7": false, "6.9 7.0": false, "6.0 6.9 7.0": false, "7.0 ann": false, "6.0 7.0 ann bob": false,
	} {
		csv, json := "id\n", ""
		for id := range strings.FieldsSeq(ids) {
			csv, json = csv+id+"\n", json+`{"id":"`+id+`"}`+"\n"
		}
		for _, file := range []string{csv, json} {
			got := read(file, Options{})
			require.NotContains(t, got, "bad:")
			require.Equal(t, refused, strings.Contains(got, "give the column the type integer"), got)
			require.NotContains(t, read(file, Options{Types: map[string]Type{"id": Text}}), "error")
		}
	}
}
