package connect

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"trivet/client"
	"trivet/internal/apijson"
)

// ItemJSON is an item in the format of the HTTP API. A key or value that is valid UTF-8 is in Key or Value.
// Otherwise it is in Key64 or Value64, which JSON encodes as base64.
type ItemJSON struct {
	Key            *string `json:"key,omitempty"`
	Key64          []byte  `json:"key64,omitempty"`
	Value          *string `json:"value,omitempty"`
	Value64        []byte  `json:"value64,omitempty"`
	CreateRevision uint64  `json:"create_revision"`
	ModRevision    uint64  `json:"mod_revision"`
	Version        uint64  `json:"version"`
	Lease          uint64  `json:"lease"`
	Evictable      bool    `json:"evictable,omitempty"`
}

func JSONOf(it client.Item) ItemJSON {
	j := ItemJSON{CreateRevision: it.CreateRevision, ModRevision: it.ModRevision, Version: it.Version, Lease: it.Lease, Evictable: it.Evictable}
	j.Key, j.Key64 = apijson.Split(it.Key)
	if it.Value != nil {
		j.Value, j.Value64 = apijson.Split(it.Value)
	}
	return j
}

// Item is the inverse of JSONOf.
func (j ItemJSON) Item() client.Item {
	it := client.Item{Key: string(j.Key64), Value: j.Value64, CreateRevision: j.CreateRevision, ModRevision: j.ModRevision, Version: j.Version, Lease: j.Lease, Evictable: j.Evictable}
	if j.Key != nil {
		it.Key = *j.Key
	}
	if j.Value != nil {
		it.Value = []byte(*j.Value)
	}
	return it
}

// NewJSON returns an encoder for NDJSON that does not escape <, > and &.
func NewJSON(out io.Writer) *json.Encoder {
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	return e
}

// Printable returns s in a form that fits on one line of output. It quotes s like a Go string if s is not valid
// UTF-8, contains unprintable characters, or begins with a double quote.
func Printable[T ~string | ~[]byte](s T) string {
	if needsQuotes(s) {
		return strconv.Quote(string(s))
	}
	return string(s)
}

func needsQuotes[T ~string | ~[]byte](s T) bool {
	if len(s) > 0 && s[0] == '"' {
		return true
	}
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' { // most text is printable ASCII, which needs no decoding
			rest := string(s[i:])
			return !utf8.ValidString(rest) || strings.ContainsFunc(rest, func(r rune) bool { return !strconv.IsPrint(r) })
		}
	}
	return false
}

func appendPrintable[T ~string | ~[]byte](b []byte, s T) []byte {
	if needsQuotes(s) {
		return strconv.AppendQuote(b, string(s))
	}
	return append(b, s...)
}

// PrintItem prints all fields of an item, one on each line.
func PrintItem(out io.Writer, it client.Item) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "key:\t%s\n", Printable(it.Key))
	fmt.Fprintf(table, "value:\t%s\n", Printable(it.Value))
	for _, f := range []struct {
		name  string
		value uint64
	}{
		{"create_revision", it.CreateRevision}, {"mod_revision", it.ModRevision}, {"version", it.Version}, {"lease", it.Lease},
	} {
		fmt.Fprintf(table, "%s:\t%d\n", f.name, f.value)
	}
	if it.Evictable {
		fmt.Fprintln(table, "evictable:\ttrue")
	}
	return table.Flush()
}

// PrintListed prints one line of a list. An item without a value is printed as its key.
func PrintListed(out *bufio.Writer, it client.Item, asJSON bool) error {
	if asJSON {
		return NewJSON(out).Encode(JSONOf(it))
	}
	line := appendPrintable(out.AvailableBuffer(), it.Key)
	if it.Value != nil {
		line = appendPrintable(append(line, '\t'), it.Value)
	}
	_, err := out.Write(append(line, '\n'))
	return err
}
