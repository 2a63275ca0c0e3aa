package rowfile

import (
	"bufio"
	"encoding/csv"
	"encoding/json"
	"io"
	"math/big"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func FuzzRowsAreValidDocuments(f *testing.F) {
	f.Add("Title\nid;n;at;doc;ttl\n1;1,5;2.1.2026;\"[1]\";5m\n")
	f.Add(`[{"id":1,"n":"1 000","at":"2026-01-02T03:04:05Z","doc":{},"ttl":60}]`)
	f.Add(`{"id":"a"}` + "\n" + `{"id":`)
	f.Add("id\tn\tat\tdoc\tttl\n1\t\\N\t\\N\t\"a\\\\n\"\t\n\\.\n")
	f.Add(`{"id":{"$oid":"5c"},"n":{"$numberInt":"1"},"at":{"$date":{"$numberLong":"-1"}},"doc":[{"a":{"$date":0}}, ` + "\n" + ` {}]}`)
	o := Options{Key: mustTemplate("{id}"), Types: map[string]Type{"n": Decimal, "at": Time, "doc": JSON}, TTLColumn: "ttl"}
	f.Fuzz(func(t *testing.T, file string) {
		for _, o.Dialect = range []Dialect{Detected, Copy, MongoDB} {
			line := 1
			_ = Read(strings.NewReader(file), o, func(r Row) error {
				require.GreaterOrEqual(t, r.Line, line)
				if line = r.Line; r.Err == nil {
					require.NotEmpty(t, r.Key)
					require.True(t, json.Valid(r.Value) && utf8.Valid(r.Value), "%q", r.Value)
				}
				return nil
			}, func(int, string) {})
		}
	})
}

func FuzzRecordsMatchEncodingCSV(f *testing.F) {
	f.Add("a,\"b\"\"\n\",\n\n\"\",c d\n")
	f.Fuzz(func(t *testing.T, file string) {
		reference := csv.NewReader(strings.NewReader(file))
		reference.FieldsPerRecord = -1
		want, err := reference.ReadAll()
		if err != nil || strings.Contains(file, "\r") || len(file) >= maxFields { // encoding/csv rewrites carriage returns
			return
		}
		var got [][]string
		for r := (recordReader{in: bufio.NewReader(strings.NewReader(file)), separator: ','}); ; {
			rec, err := r.next()
			if err == io.EOF {
				break
			}
			require.NoError(t, err)
			require.NoError(t, rec.err)
			if len(rec.fields) == 1 && rec.fields[0] == (field{}) { // encoding/csv skips empty lines
				continue
			}
			var texts []string
			for _, f := range rec.fields {
				texts = append(texts, f.text)
			}
			got = append(got, texts)
		}
		require.Equal(t, want, got)
	})
}

func FuzzArraysMatchEncodingJSON(f *testing.F) {
	f.Add("[{\"a\":\"]\\\"\"},\n 1 , [2],\"x,y\"]")
	f.Fuzz(func(t *testing.T, file string) {
		var want []json.RawMessage
		if json.Unmarshal([]byte(file), &want) != nil || want == nil {
			return
		}
		r := valueReader{in: bufio.NewReader(strings.NewReader(file))}
		for _, element := range want {
			text, _, err := r.next()
			require.NoError(t, err)
			require.Equal(t, string(element), strings.TrimRight(string(text), " \t\r"))
		}
		_, _, err := r.next()
		require.Equal(t, io.EOF, err)
	})
}

func FuzzValuesKeepTheirMeaning(f *testing.F) {
	f.Add("-012.50e3")
	f.Add("1.234,5")
	f.Add("2026-01-02T03:04:05.6+01:00")
	f.Fuzz(func(t *testing.T, text string) {
		if number, err := (&numberParser{pointIsDecimal: true}).parse(text, false); err == nil {
			require.True(t, json.Valid([]byte(number)), number)
			if want, ok := new(big.Rat).SetString(text); ok {
				got, _ := new(big.Rat).SetString(number)
				require.Zero(t, want.Cmp(got), number)
			}
		}
		if got, err := newConverter(&Options{}, true, nil, nil).parseTime(text, Time); err == nil {
			_, err := time.Parse(time.RFC3339, got.UTC().Format(time.RFC3339Nano))
			require.NoError(t, err)
			if want, err := time.Parse(time.RFC3339, text); err == nil {
				require.True(t, want.Equal(got), got)
			}
		}
	})
}
