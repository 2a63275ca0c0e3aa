package connect

import (
	"bufio"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzStreamLinesDecodeAsWithEncodingJSON(f *testing.F) {
	for _, value := range []string{`""`, `"{\"a\":\"é\"}"`, `"\\"`, `"\\\""`, `"\n\/\ud83d\ude00"`, "\"\xff\"", `null`, `1`, `"cut`, `"", "ttl":"1s"`} {
		f.Add(`{"key":"k","value":` + value + `,"create_revision":1,"mod_revision":2,"version":3,"lease":4}`)
	}
	f.Add(`{"problem":{"code":"compacted"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		text, _, _ = strings.Cut(text, "\n")
		var want streamLine
		got, err := (&lineDecoder{in: bufio.NewReader(strings.NewReader(text + "\n"))}).next()
		require.Equal(t, json.Unmarshal([]byte(text), &want) == nil, err == nil)
		require.Equal(t, want, got)
	})
}
