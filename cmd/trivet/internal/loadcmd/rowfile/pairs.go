package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/kvfile"
)

var jsonArray = regexp.MustCompile(`^\s*\[\s*(\{|\]\s*$)`)

// readPairs reads a list of keys and values: JSON Lines for package kvfile, or a table with two columns.
func readPairs(in *bufio.Reader, head []byte, o *Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	switch {
	case bytes.HasPrefix(bytes.TrimSpace(head), []byte("{")):
		return kvfile.Read(in, o.Omit, func(p kvfile.Pair) error { return visit(Row{Pair: p, Expired: p.HasExpired()}) })
	case jsonArray.Match(head):
		return fmt.Errorf("line 1: found a JSON array, expected one object per line: use --key to load its elements as documents, or convert it with jq -c '.[]'; if the values are in base64, as those of consul kv export are, use %s", kvfile.ConsulFilter)
	case o.Dialect == PlainJSON:
		return errNotJSON
	}
	l, err := findPairLayout(head, *o)
	if err != nil {
		return err
	}
	t := pairTable{
		layout: l, converter: &converter{Options: o, warn: warn}, guessed: o.Dialect == Detected && l.separator == '\t',
		keyColumn: findColumn(l.names, "key"), valueColumn: findColumn(l.names, "value"),
		begun: l.headerLine != 0 || o.Columns != nil,
	}
	if l.headerLine != 0 {
		t.width = len(l.names)
	}
	return t.each(in, head, func(rec record, _ *recordReader) error {
		row, err := t.pair(rec)
		if err != nil {
			return err
		}
		return visit(row)
	})
}

// findPairLayout finds the header, which has the columns key and value. Without one, the first line determines the
// separator.
func findPairLayout(head []byte, o Options) (layout, error) {
	l := layout{dialect: CSV, separator: o.Separator, names: []string{"key", "value"}}
	if o.Columns != nil {
		l.names = o.Columns
	}
	if o.Dialect == TSV || o.Dialect == Copy {
		l.dialect, l.separator = o.Dialect, cmp.Or(o.Separator, '\t')
	}
	o.Key, o.Columns = Template{{column: "key"}, {column: "value"}}, nil
	if found, err := findLayout(head, false, l.dialect, &o); err == nil {
		if slices.ContainsFunc(found.names[2:], func(name string) bool { return name != "" }) {
			return l, fmt.Errorf("line %d has %d columns, expected a key and a value: use --key to load rows as documents", found.headerLine, len(found.names))
		}
		return found, nil
	}
	if m := separatorLine.FindSubmatch(head); m != nil && l.dialect == CSV {
		l.separator, l.line = cmp.Or(l.separator, m[1][0]), 1
	}
	if l.separator != 0 {
		return l, nil
	}
	outside := bytes.TrimLeft(quotedText.ReplaceAll(head, nil), " \r\n")
	if end := bytes.IndexAny(outside, "\r\n"); end >= 0 {
		outside = outside[:end]
	}
	for _, separator := range []byte(",;\t|") {
		switch {
		case bytes.IndexByte(outside, separator) < 0:
		case l.separator == 0:
			l.separator = separator
		case separator != '|': // a vertical bar beside another separator is common in values
			return l, fmt.Errorf("the first line has both %q and %q, so the separator is ambiguous: use --separator, or add the header key%cvalue", l.separator, separator, separator)
		}
	}
	l.separator = cmp.Or(l.separator, ',')
	return l, nil
}

var quotedText = regexp.MustCompile(`"[^"]*("|$)`)

// pairTable converts the records of a table with two columns.
type pairTable struct {
	table
	keyColumn, valueColumn int
	// width is the number of fields in the first record, or 0 until that has been read.
	width int
	// begun is set once a header or a non-empty value has been read. Until then, a row may be a title or a header.
	begun bool
	// suspect holds the first row if it may be a header, until the second row decides that.
	suspect kvfile.Pair
}

func (t *pairTable) pair(rec record) (Row, error) {
	first, line, fields := t.width == 0, rec.line, rec.fields
	if first {
		t.width = len(fields)
	}
	switch {
	case rec.err != nil:
		return Row{}, fmt.Errorf("line %d: %w", line, rec.err)
	case first && strings.TrimPrefix(fields[0].text, textMark) == KeyColumn:
		return Row{}, fmt.Errorf("line %d is a header: %s", line, kvfile.ExportHint)
	case len(fields) < 2 || slices.ContainsFunc(fields[2:], func(f field) bool { return f.text != "" }):
		return Row{}, fmt.Errorf("line %d has %d columns, expected a key and a value: quote fields that contain %q, or use --key to load rows as documents", line, len(fields), t.separator)
	case len(fields) != t.width: // the extra column may come from an unquoted value that ends with the separator
		return Row{}, fmt.Errorf("line %d has %d columns, but earlier lines have %d: use two, and quote fields that contain %q", line, len(fields), t.width, t.separator)
	case strings.HasPrefix(fields[0].text, byteOrderMark):
		return Row{}, fmt.Errorf("line %d begins with a byte order mark: load concatenated files separately", line)
	}
	key, value := fields[t.keyColumn], fields[t.valueColumn]
	escaped := func(f field) bool { return f.quoted && t.Dialect == Detected && hasRedisEscape(f.text) }
	switch one, two := title(key.text), title(value.text); {
	case one != "" && two != "" && one != two:
		return Row{}, fmt.Errorf("line %d is a header but not the first line: remove it or the lines above it; if it is data, use JSON", line)
	case !t.begun && (one != "" || two != ""):
		return Row{}, mayBeHeader(line)
	case !utf8.ValidString(key.text), !utf8.ValidString(value.text):
		return Row{}, fmt.Errorf("line %d: %w", line, errNotUTF8)
	case key.text == "" || key.null:
		return Row{}, fmt.Errorf("line %d has no key", line)
	case value.null:
		return Row{}, fmt.Errorf("line %d has null as its value", line)
	case escaped(key), escaped(value):
		return Row{}, fmt.Errorf("line %d: %w", line, errRedisEscape)
	}
	t.begun = t.begun || value.text != ""
	p := kvfile.Pair{Key: []byte(key.text), Value: []byte(value.text), Line: line}
	return Row{Pair: p, Padded: padded(key.text) || padded(value.text), Unterminated: rec.unterminated}, t.checkForHeader(p, first)
}

var (
	words      = regexp.MustCompile(`^[\pL_ ][\pL_ -]*$`)
	columnName = regexp.MustCompile(`(?i)^\s*((\pL*[_ ])?(id|key)|uuid|sku|code|(user)?name|e-?mail)\s*$`)
)

// checkForHeader fails if the first row looks like column names: it has only words, and its key is a common column
// name or the next key contains a digit or @.
func (t *pairTable) checkForHeader(p kvfile.Pair, first bool) error {
	suspect := t.suspect
	t.suspect = kvfile.Pair{}
	switch {
	case first && t.Columns == nil && words.Match(p.Key) && words.Match(p.Value):
		if t.suspect = p; columnName.Match(p.Key) {
			return mayBeHeader(p.Line)
		}
	case suspect.Key != nil && bytes.ContainsAny(p.Key, "0123456789@"):
		return mayBeHeader(suspect.Line)
	}
	return nil
}

func mayBeHeader(line int) error {
	return fmt.Errorf("line %d may be a header: if so, name its columns key and value, or use --key to load rows as documents; if it is data, use --columns key,value", line)
}

// title returns "key" or "value" if a field is that word, and otherwise "".
func title(field string) string {
	if word := strings.ToLower(strings.TrimSpace(field)); word == "key" || word == "value" {
		return word
	}
	return ""
}

func padded(field string) bool { return strings.Trim(field, " \t") != field }
