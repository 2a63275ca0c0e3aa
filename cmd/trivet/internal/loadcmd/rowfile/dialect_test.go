package rowfile

import (
	"bufio"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/cmd/trivet/internal/kvfile"
)

// assertLines checks the start of each line that read returns.
func assertLines(t *testing.T, file string, o Options, want ...string) {
	t.Helper()
	got := strings.Split(strings.TrimSuffix(read(file, o), "\n"), "\n")
	assert.True(t, slices.EqualFunc(got, want, strings.HasPrefix), "%.200q:\n got %q\nwant %q", file, got, want)
}

func TestPostgreSQLCopyTextIsDetectedAndUnescaped(t *testing.T) {
	// As PostgreSQL 15 writes it, and as pg_dump ends it.
	const file = "1\ta\\tb\\nc\\\\d\\r\\b\\f\\v\t\\N\n2\t\t1.500\n3\t\"Weird\" Al\t\\N\n4\t\\\\N\t\\N\n5\t\"open\t\\N\n6\tclose\"\t\\N\n\\.\n\n"
	for _, o := range []Options{{}, {Null: `\N`}, {Dialect: Copy}} {
		o.Columns, o.Types = []string{"id", "s", "n"}, map[string]Type{"n": Decimal}
		assertLines(t, file, o, `1 u/1 {"id":"1","s":"a\u0009b\nc\\d\u000d\u0008\u000c\u000b","n":null}`, `2 u/2 {"id":"2","s":"","n":1.500}`,
			`3 u/3 {"id":"3","s":"\"Weird\" Al"`, `4 u/4 {"id":"4","s":"\\N"`, `5 u/5 {"id":"5","s":"\"open"`, `6 u/6 {"id":"6","s":"close\""`)
	}
	assertLines(t, "id|s\r\n1|\\101\\x42\\xg\\|\\q\r\n", Options{Dialect: Copy, Separator: '|'}, `2 u/1 {"id":"1","s":"ABxg|q"}`)
	assertLines(t, "id\n1\n\\.\n2\n", Options{Dialect: Copy}, `2 u/1`, `error: line 3: text follows the end marker`)

	const copied = `{"id":1,"s":"a\\nb"}` + "\n" + `{"id":2,"k":[1, \n 2],"s":"\\"q\\""}` + "\n"
	assertLines(t, copied, Options{Dialect: Copy}, `1 u/1 {"id":1,"s":"a\nb"}`, `2 u/2 {"id":2,"k":[1,2],"s":"\"q\""}`)
	assertLines(t, copied, Options{}, `1 u/1`, `error: line 2: the JSON has the doubled backslashes of COPY`)
}

func TestTabSeparatedDialectIsDetectedOrReportedAsAmbiguous(t *testing.T) {
	null := Options{Null: `\N`}
	assertLines(t, "id\ts\n1\t\"a\"\"b\"\n2\t\\N\n", null, `2 u/1 {"id":"1","s":"a\"b"}`, `3 u/2 {"id":"2","s":null}`)
	assertLines(t, "id\ts\n1\t\"a\nb\"\n2\t\\N\n", null, `2 u/1 {"id":"1","s":"a\nb"}`, `4 u/2`)
	assertLines(t, "id\ts\n\"1\"\t\"a\"\n\"2\"\t\\N\n", null, `2 u/1 {"id":"1","s":"a"}`, `3 u/2`)
	assertLines(t, "id\ts\n1\tC:\\dir\n2\t\\N\n", null, `2 u/1 {"id":"1","s":"C:\\dir"}`, `3 u/2 {"id":"2","s":null}`)
	assertLines(t, "id\ts\n1\t\"40\"\n", null, `error: line 2: a quoted field in column "s" has different meanings`)
	assertLines(t, "id\ts\n1\tC:\\dir\n2\t\\N\n", Options{}, `2 u/1`, `error: line 3: \N means null`)
	assertLines(t, "id\ts\n1\ta\\nb\n2\t\"40\"\n", Options{}, `error: line 2: a backslash may be an escape`)

	assertLines(t, "id,s\n1,\\N\n2,\n", null, `2 u/1`, `error: line 3: column "s" has both`)
	assertLines(t, "id,s\n1,\\N\n2,\n", Options{Null: `\N`, Dialect: CSV}, `2 u/1`, `3 u/2 {"id":"2","s":null}`)
	assertLines(t, "id,s\n1,\\N\n2,\n", Options{Null: `\N`, Dialect: UnmarkedCSV}, `2 u/1 {"id":"1","s":null}`, `3 u/2 {"id":"2","s":""}`)

	const quotes = "id\ts\n1\t\"a\n2\tb\"\n"
	assertLines(t, quotes, Options{}, `error: line 2: a quoted field ends in line 3`)
	assertLines(t, quotes, Options{Dialect: TSV}, `2 u/1 {"id":"1","s":"\"a"}`, `3 u/2 {"id":"2","s":"b\""}`)
	assertLines(t, quotes, Options{Dialect: CSV}, `2 u/1 {"id":"1","s":"a\n2\u0009b"}`)

	start := "id\ts\n1\t" + strings.Repeat("x", lookaheadBytes) + "\n"
	assertLines(t, start+"2\t\\N\n", Options{}, `2 u/1`, `error: line 3: \N means null`)
	assertLines(t, start+"2\t\"a\"\"b\"\n", null, `2 u/1`, `error: line 3: a field is quoted as in CSV`)
	assertLines(t, start+"2\tC:\\dir\n", null, `2 u/1`, `3 bad: a backslash does not fit`)
}

// Rows have children as json_agg, a json column and jq write them. One row may lose a structural character or its end.
func TestCorruptJSONRowIsSkippedWithItsNestedObjects(t *testing.T) {
	forms := []string{
		`{"id":%d,"kids":[{"id":0}]}`,
		"{\"id\":%d,\"kids\":[{\"id\":0}, \n {\"id\":0}, \n {\"id\":0}],\"x\":{\"y\":1}}",
		"{\n  \"id\": %d,\n  \"kids\": [\n    {\n      \"id\": 0\n    }\n  ]\n}",
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		var rows []string
		for id := 1; id <= 5; id++ {
			rows = append(rows, fmt.Sprintf(forms[r.IntN(len(forms))], id))
		}
		corrupted := 1 + r.IntN(4)
		at := 1 + r.IntN(len(rows[corrupted])-1)
		switch row := rows[corrupted]; r.IntN(3) {
		case 0:
			rows[corrupted] = row[:at]
		case 1:
			rows[corrupted] = row[:at] + row[at+1:]
		default:
			rows[corrupted] = row[:at] + string(`}]"[`[r.IntN(4)]) + row[at:]
		}
		file, loaded := strings.Join(rows, "\n")+"\n", map[string]bool{}
		require.NoError(t, Read(strings.NewReader(file), Options{Key: mustTemplate("{id}")}, func(row Row) error {
			if row.Err == nil {
				loaded[string(row.Key)] = true
				require.NotEqual(t, "0", string(row.Key), file)
			}
			return nil
		}, func(int, string) {}), file)
		for i, row := range rows {
			id := fmt.Sprint(i + 1)
			if i == corrupted {
				require.True(t, json.Valid([]byte(row)) || !loaded[id], file)
			} else if i != corrupted+1 { // which may be a valid continuation
				require.True(t, loaded[id], file)
			}
		}
	}
	assertLines(t, "{\"id\":1}\n{\"id\":2,\"kids\":[\n{\"id\":0}\n]}\n", Options{}, `1 u/1`, `2 u/2 {"id":2,"kids":[{"id":0}]}`)
	assertLines(t, "{\"id\":1,\"a\":\n{\"id\":2}\n{\"id\":3},\n{\"id\":4}{\"id\":5}", Options{}, `1 bad`, `2 u/2`, `3 u/3`, `4 u/4`, `4 u/5`)
	require.Contains(t, read("{\"id\":1,\"a\":[x, \n {\"id\":0}]}\n", Options{}), "(the row ends in line 2)")
}

func TestMongoDBExtendedJSONIsConvertedOrReported(t *testing.T) {
	const row = `{"_id":{"$oid":"5c"},"at":{"$date":{"$numberLong":"-86400000"}},"a":[{"n":{"$numberDecimal":"19.90"}},{"$numberDouble":"NaN"},{"$date":"1977-03-02T02:20:31.5Z"}]}`
	for _, key := range []string{"{_id}", "{_id.$oid}", "{/_id/$oid}"} {
		assertLines(t, row, Options{Key: mustTemplate(key), Dialect: MongoDB},
			`1 5c {"_id":"5c","at":"1969-12-31T00:00:00Z","a":[{"n":19.90},{"$numberDouble":"NaN"},"1977-03-02T02:20:31.5Z"]}`)
		assertLines(t, row, Options{Key: mustTemplate(key), Types: map[string]Type{"/at": Time}},
			`1 warning: kept MongoDB's $date or $number in field "a"`, `1 5c {"_id":{"$oid":"5c"},"at":"1969-12-31T00:00:00Z","a":[{"n":{"$numberDecimal"`)
	}
	assertLines(t, `{"id":1,"end":{"$date":"2999-01-01T00:00:00Z"}}`, Options{ExpiryColumn: "end", Omit: []string{"end"}}, `1 u/1 expires 32472144000000`)
}

func TestCSVExportLoadsUnchangedAfterASpreadsheetResavesIt(t *testing.T) {
	const document = `{"id":"7","zip":"01067","s":"'a"}`
	for _, columns := range [][]string{{KeyColumn, "id", "zip", "s"}, {"id", "zip", "s"}} {
		var file strings.Builder
		w, row := Writer{Out: bufio.NewWriter(&file), Format: SpreadsheetCSV, Selected: true}, new(Writer).Fields(kvfile.Pair{Key: []byte("u/7"), Value: []byte(document)})
		for _, name := range columns {
			require.NoError(t, w.Columns.Add(name))
		}
		w.MarkHeader = true
		require.NoError(t, w.Begin())
		require.NoError(t, w.Write(row))
		require.NoError(t, w.Out.Flush())

		withoutBOM := strings.TrimPrefix(file.String(), byteOrderMark)
		cells, err := csv.NewReader(strings.NewReader(withoutBOM)).ReadAll()
		require.NoError(t, err)
		for _, saved := range []string{file.String(), withoutBOM, strings.Join(cells[0], ";") + "\r\n" + strings.Join(cells[1], ";")} {
			assertLines(t, saved, Options{}, "2 u/7 "+document)
		}
	}
	// Release 0.4 did not mark the header.
	const released = "\"trivet_key\",\"id\"\n\"u/7\",\"'7\"\n"
	assertLines(t, byteOrderMark+released, Options{}, `2 u/7 {"id":"7"}`)
	assertLines(t, released, Options{}, `2 warning: kept a leading apostrophe`, `2 u/'7`)
	assertLines(t, released, Options{Dialect: MarkedCSV}, `2 u/7`)
	assertLines(t, byteOrderMark+released, Options{Dialect: UnmarkedCSV}, `2 u/'7`)
	assertLines(t, "'90s hit,id\n'Til,1\n", Options{}, `2 u/1 {"'90s hit":"'Til"`)
}

func TestColumnNamesWithDigitsOrApostrophesRoundTripInSpreadsheetCSV(t *testing.T) {
	for _, first := range []string{"a", "2fa", "owner's", "2026", "'a'"} {
		var file strings.Builder
		w := Writer{Out: bufio.NewWriter(&file), Format: SpreadsheetCSV, Selected: true}
		for _, name := range []string{first, "3d", "id"} {
			require.NoError(t, w.Columns.Add(name))
		}
		document := fmt.Sprintf(`{%q:"x","3d":"+1 2","id":"007"}`, first)
		require.NoError(t, w.Begin())
		require.NoError(t, w.Write(new(Writer).Fields(kvfile.Pair{Key: []byte("k"), Value: []byte(document)})))
		require.NoError(t, w.Out.Flush())
		require.Contains(t, file.String(), `,"3d","id"`)
		saved := "'" + first + ",3d,'id\nx,'+1 2,'007\n" // release 0.5 announced its marks
		for _, text := range []string{file.String(), saved} {
			require.Contains(t, read(text, Options{}), "2 u/007 "+document)
		}
	}
	assertLines(t, "id,'tis\n1,'a\n", Options{}, `2 u/1 {"id":"1","'tis":"'a"}`)
}

func TestExportedKeysKeepTheirExpiryTimeUnlessTTLColumnIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock starts on 1 January 2000
		const file = "id,trivet_expires_at,trivet_ttl\n1,2000-01-01T00:01:00Z,30m0s\n2,1999-12-31T00:00:00Z,30m0s\n3,2000-01-01T00:01:00Z,\n"
		assertLines(t, file, Options{}, "2 warning: set a fixed", "2 u/1 expires 946684860000", "3 u/2 0s true", "4 u/3 expires")
		assertLines(t, "id\n1\n", Options{TTLColumn: TTLColumn}, `2 u/1 {"id":"1"}`)
		assertLines(t, file, Options{TTLColumn: TTLColumn}, "2 u/1 30m0s false", "3 u/2 0s true", "4 u/3 expires 946684860000")
		assertLines(t, file, Options{ExpiryColumn: ExpiresColumn}, "2 u/1 expires 946684860000", "3 u/2 0s true", "4 u/3 expires")
	})
}

func FuzzCopyTextKeepsValues(f *testing.F) {
	f.Add("a\tb\\N\r\n\"")
	escape := strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)
	f.Fuzz(func(t *testing.T, value string) {
		r := recordReader{in: bufio.NewReader(strings.NewReader(escape.Replace(value) + "\t\\N\n")), dialect: Copy, separator: '\t', detected: true}
		rec, err := r.next()
		require.NoError(t, err)
		require.Equal(t, record{line: 1, fields: []field{{text: value}, {text: copyNull, null: true}}}, rec)
	})
}

// COPY text without a null is read as CSV. Wherever that differs, an error must name the format.
func TestCopyTextWithoutNullsIsRefusedWhereCSVDiffers(t *testing.T) {
	columns := Options{Columns: []string{"id", "s"}}
	assertLines(t, "1\tDoe, J\n2\tRoe, K\n", columns, `1 u/1 {"id":"1","s":"Doe, J"}`, `2 u/2 {"id":"2","s":"Roe, K"}`)
	assertLines(t, "1\t\n", columns, `error: line 1: a field is empty: use --format copy`)
	assertLines(t, "1\t\"Hi\"\n2\t\"\"\n", columns, `error: line 1: a value has quotes`)
	assertLines(t, "1\t\"a\n2\tb\"\n", columns, `error: line 1: a value has quotes`)

	assertLines(t, "1,\"a\tb\"\n", columns, `1 u/1 {"id":"1","s":"a\u0009b"}`)
	assertLines(t, "1,a\tb\n2,c\n", columns, `1 u/1 {"id":"1","s":"a\u0009b"}`, `2 u/2`)
}

func TestAFileWithAnAmbiguousFormatIsRefused(t *testing.T) {
	for _, o := range []Options{{}, {Null: `\N`}} {
		for _, value := range []string{`CORP\robert`, `\\host`, `"Smith, Ann"`} {
			file := "id\ts\n1\t\\N\n2\t" + value + "\n"
			require.Regexp(t, "error: line 3: .*--format copy, or --format csv", read(file, o))
			assertLines(t, file, Options{Null: o.Null, Omit: []string{"s"}}, "2 u/1", "3 u/2")
		}
		assertLines(t, "id\ts\n1\t\\N\n2\t5\" disk\n", o, `2 u/1 {"id":"1","s":null}`, `3 u/2 {"id":"2","s":"5\" disk"}`)
	}
	assertLines(t, "id\ts\n1\t\n", Options{Null: `\N`}, "error: line 2: an empty field")

	o := Options{Columns: []string{"id", "n"}, Types: map[string]Type{"n": Decimal}, DecimalMark: ','}
	assertLines(t, "1;19,90\n2;5,00\n", o, "error: the file has no header, and its rows fit two separators: use --separator ',' or --separator ';'")
	assertLines(t, "1;19,90\n2;5\n", o, "error: the file has no header")
	o.Types["id"] = Integer
	assertLines(t, "1;19,90\n", o, `1 u/1 {"id":1,"n":19.90}`)

	assertLines(t, byteOrderMark+"\"id\",\"s\"\n\"1\",\"'tis\"\n", Options{}, `2 u/1 {"id":"1","s":"'tis"}`)
}

func TestRemovingLeadingApostrophesWarnsUnlessRequested(t *testing.T) {
	const file = byteOrderMark + "\"id\",\"s\"\n\"1\",\"'95\"\n"
	assertLines(t, file, Options{}, "2 warning: removed a leading apostrophe", `2 u/1 {"id":"1","s":"95"}`)
	assertLines(t, file, Options{Dialect: MarkedCSV}, `2 u/1 {"id":"1","s":"95"}`)
	assertLines(t, file, Options{Dialect: UnmarkedCSV}, `2 u/1 {"id":"1","s":"'95"}`)
}

func TestMySQLBackslashEscapesInCSVAreRefused(t *testing.T) {
	const file = "1,\"C:\\\\dir\",\\N\n2,\"one\\\ntwo\",3\n"
	o := Options{Columns: []string{"id", "s", "n"}, Null: `\N`}
	assertLines(t, file, o, "error: line 1: a backslash may be an escape")
	assertLines(t, `1,"5\" disk",\N`, o, "error: line 1: a backslash may be an escape")
	assertLines(t, `1,C:\dir,\N`, o, `1 u/1`)
	require.Contains(t, read(file, Options{Columns: o.Columns}), "MySQL")
	assertLines(t, `1,\\host,2`, Options{Columns: o.Columns}, `1 u/1`)
	o.Dialect = CSV
	assertLines(t, file, o, `1 u/1`, `2 u/2`)

	// MySQL's default format has tabs, and escapes a tab or a line break with the character itself.
	o = Options{Columns: o.Columns, Dialect: Copy}
	assertLines(t, "1\ta\\\tb\\\nc\\\\d\\0e\t\\N\n", o, `1 u/1 {"id":"1","s":"a\u0009b\nc\\d\u0000e","n":null}`)
}

func TestPgDumpEndMarkerCausesAHintToUseCopyFormat(t *testing.T) {
	require.Regexp(t, `2 bad: .*use --format copy`, read("1\tmug\n\\.\n\n\n", Options{Columns: []string{"id", "s"}}))
	require.Regexp(t, `error: line 2: .*use --format copy`, read("1\n\\.\n\n\n", Options{Columns: []string{"id"}}))
}

// An export has most of its own columns only if some key needs them.
func TestOptionsMayNameColumnsThatAnExportLacks(t *testing.T) {
	for _, o := range []Options{{ExpiryColumn: ExpiresColumn}, {TTLColumn: ExpiresColumn}, {Omit: []string{TTLColumn, ExpiresColumn, ValueColumn}}} {
		assertLines(t, "id\n1\n", o, `2 u/1 {"id":"1"}`)
		assertLines(t, `{"id":"1"}`, o, `1 u/1 {"id":"1"}`)
	}
}

func TestAnExportedKeyMayLookLikeANumber(t *testing.T) {
	o := Options{Key: mustTemplate("{" + KeyColumn + "}")}
	assertLines(t, `{"trivet_key":"2.0"}`+"\n"+`{"trivet_key":"1E+5"}`, o, "1 2.0 {}", "2 1E+5 {}")
	assertLines(t, "trivet_key\n\"2.0\"\n1E+15\n", o, "2 2.0 {}", "3 bad: ") // a spreadsheet has rounded the second
}

func TestMySQLTextMayHaveACarriageReturnLateInItsFirstRow(t *testing.T) {
	for _, length := range []int{10, 5000, 100_000} {
		text := strings.Repeat("x", length)
		got := read("1\t"+text+"\r\\\ny\tz\n", Options{Dialect: Copy, Columns: []string{"id", "a", "b"}})
		require.Equal(t, `1 u/1 {"id":"1","a":"TEXT\u000d\ny","b":"z"}`+"\n", strings.Replace(got, text, "TEXT", 1), length)
	}
}

// In such a file, a carriage return may end its line, or be the last character of a value that MySQL wrote.
func TestCopyTextWithMixedLineEndingsIsRefused(t *testing.T) {
	o := Options{Dialect: Copy, Columns: []string{"id", "s"}}
	for _, file := range []string{"id\ts\n1\ta\r\n2\t\\N\r\n", "1\ta\n2\tb\r\n", "1\ta\r\n2\tb\n", "id\ts\n1\ta\r", "1\ta\\\nb\r\n2\tc\n"} {
		require.Contains(t, read(file, o), "mixes line endings", "%q", file)
	}
	require.Contains(t, read("id\ts\n1\ta\r\n2\t\\N\r\n", Options{}), "mixes line endings", "the format is detected")
	assertLines(t, "id\ts\r\n1\t\\N\n", o, `2 u/1 {"id":"1","s":null}`)
	assertLines(t, "\n1\ta\\\nb\r\n2\t\\N\r\n\n\\.\n", o, `2 u/1 {"id":"1","s":"a\nb"}`, `4 u/2 {"id":"2","s":null}`)
	assertLines(t, "1\ta\\r\n", o, `1 u/1 {"id":"1","s":"a\u000d"}`)
}

func TestAColumnWithoutANameIsDroppedOnlyIfItCountsTheRows(t *testing.T) {
	assertLines(t, ",id\n0,7\n1,8\n", Options{}, `2 warning: ignored column 1`, `2 u/7 {"id":"7"}`, `3 warning: ignored column 1`, `3 u/8 {"id":"8"}`)
	assertLines(t, "\"\",\"id\"\n\"1\",7\n", Options{}, `2 warning: ignored column 1`, `2 u/7 {"id":"7"}`)
	for _, file := range []string{",id\nNorth,7\n", ",id\n2026,7\n", ",id\n0,7\n5,8\n", ",id\n01,7\n", ",,id\n0,x,7\n", ",id\n1,7\n1,8\n"} {
		require.Contains(t, read(file, Options{}), "--columns", "%q", file)
	}
	assertLines(t, ",id\nNorth,7\n", Options{Columns: []string{"region", "id"}}, `2 u/7 {"region":"North","id":"7"}`)
}
