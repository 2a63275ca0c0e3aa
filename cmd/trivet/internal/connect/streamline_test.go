package connect

import (
	"bufio"
	"encoding/json/v2"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLinesDecodeAsWithEncodingJSON(t *testing.T) {
	lines := []string{
		`{"key":"a\"\\\n\u0000\u2028\ud83d\ude00é","value":"","create_revision":1,"mod_revision":18446744073709551615,"version":3,"lease":0}`,
		`{"key64":"/w==","value64":"/gA=","lease":4,"evictable":true,"expires_at":"2030-01-02T03:04:05.006Z","deadline":"2030-01-02T03:04:06Z","ttl":"1h"}`,
		`{"key":"long","value":"` + strings.Repeat(`x\t`, 100<<10) + `"}`,
		`{"key":"k","size":7,"later":{"key":"other"}}`,
	}
	d := newLineDecoder(strings.NewReader(strings.Join(lines, "\n") + "\n"))
	var got, want []StreamedItem
	covered := map[string]bool{}
	for _, line := range lines {
		var expected StreamedItem
		require.NoError(t, json.Unmarshal([]byte(line), &expected))
		it, err := d.next()
		require.NoError(t, err)
		got, want = append(got, it), append(want, expected)
		for _, f := range reflect.VisibleFields(reflect.TypeOf(it)) {
			covered[f.Name] = covered[f.Name] || !reflect.ValueOf(it).FieldByIndex(f.Index).IsZero()
		}
	}
	require.Equal(t, want, got)
	for name, set := range covered {
		require.True(t, set, "no line sets %s", name)
	}
	_, err := d.next()
	require.ErrorIs(t, err, io.EOF)
}

func TestALineThatIsNoItemIsAnError(t *testing.T) {
	for line, want := range map[string]string{
		`{"key":"k","value":"cut`: "ended early",
		"<html>\n":                "not JSON",
		"[]\n":                    "no key",
		`{"key64":"?"}` + "\n":    "field key64",
		`{"key":7}` + "\n":        "not a string",
		`{"key":null}` + "\n":     "no key",
		`{"type":"error","problem":{"code":"draining"}}` + "\n": "draining",
	} {
		_, err := newLineDecoder(strings.NewReader(line)).next()
		require.ErrorContains(t, err, want)
	}
}

func FuzzLinesDecodeAsWithEncodingJSON(f *testing.F) {
	f.Add(`{"key":"a\"\u00e9","value":"","create_revision":1,"mod_revision":2,"version":3,"lease":0}`)
	f.Add(`{"key64":"/w==","value":null,"evictable":true,"expires_at":"2030-01-02T03:04:05.006Z","ttl":"1h"}`)
	f.Fuzz(func(t *testing.T, line string) {
		got, err := newLineDecoder(strings.NewReader(line + "\n")).next()
		var want StreamedItem
		if err == nil && json.Unmarshal([]byte(line), &want) == nil {
			require.Equal(t, want.Item(), got.Item())
			require.True(t, want.ExpiresAt.Equal(got.ExpiresAt) && want.Deadline.Equal(got.Deadline) && want.TTL == got.TTL)
		}
	})
}

func BenchmarkListing(b *testing.B) {
	const line = `{"key":"k/0000007","value":"{\"id\": 7, \"name\": \"user 7\", \"pad\": \"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\"}","create_revision":1234,"mod_revision":1234,"version":1,"lease":0}` + "\n"
	page, out := strings.Repeat(line, 1000), bufio.NewWriter(io.Discard)
	b.ReportAllocs()
	for b.Loop() {
		d := newLineDecoder(strings.NewReader(page))
		for it, err := d.next(); err == nil; it, err = d.next() {
			_ = PrintListed(out, it.Item(), false)
		}
	}
}
