package rowfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

// table converts the records of a CSV file.
type table struct {
	layout
	*converter
	// marked reports whether the file is an export in the format SpreadsheetCSV.
	marked bool
	// firstNamed is the index of the first column with a name.
	firstNamed int
	members    []jsonobj.Member // reused
}

func readCSV(in *bufio.Reader, head []byte, hasBOM bool, o *Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	t, err := newTable(head, o, warn)
	if err != nil {
		return err
	}
	if t.marked = hasBOM && slices.Contains(t.names, KeyColumn); t.marked {
		for i, name := range t.names {
			t.names[i] = strings.TrimPrefix(name, textMark)
		}
	}
	directive := separatorLine.Match(head)
	r := recordReader{in: in, separator: t.separator}
	for {
		r.trim = t.spaced && r.lines >= t.line
		rec, err := r.next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case rec.blank(), rec.line == t.headerLine, rec.line == 1 && directive:
		case rec.line <= t.line:
			warn(rec.line, fmt.Sprintf("ignored %.60q above the header", rec.fields[0].text))
		default:
			row, err := t.row(rec)
			row.Line, row.Err = rec.line, err
			if err := visit(row); err != nil {
				return err
			}
		}
	}
}

func newTable(head []byte, o *Options, warn kvfile.WarnFunc) (*table, error) {
	l, err := findLayout(head, o)
	if err != nil {
		return nil, err
	}
	line, seen := max(1, l.headerLine), map[string]bool{}
	for _, name := range l.names {
		if !utf8.ValidString(name) {
			return nil, fmt.Errorf("line %d: %w", line, errNotUTF8)
		}
		if name != "" && seen[name] {
			return nil, fmt.Errorf("line %d: two columns are named %.60q: rename one", line, name)
		}
		seen[name] = true
	}
	for _, name := range o.named() {
		if findColumn(l.names, name) < 0 {
			return nil, fmt.Errorf("there is no column %q: the columns are %s", name, listNames(l.names))
		}
	}
	// Spreadsheets use another separator where the comma is the decimal mark, and a point may group digits.
	c := newConverter(o, l.separator == ',', func(name string) string { return l.names[findColumn(l.names, name)] }, warn)
	return &table{layout: l, converter: c, firstNamed: slices.IndexFunc(l.names, func(name string) bool { return name != "" })}, nil
}

var totalLabels = []string{"total", "totals", "subtotal", "grand total", "sum", "summe"}

func (t *table) row(rec record) (Row, error) {
	switch {
	case rec.err != nil:
		return Row{}, rec.err
	case len(rec.fields) > len(t.names):
		return Row{}, fmt.Errorf("the row has %d columns instead of %d: quote fields that contain %q", len(rec.fields), len(t.names), t.separator)
	case len(rec.fields) < len(t.names):
		return Row{}, fmt.Errorf("the row has %d of %d columns, starting with %.40q", len(rec.fields), len(t.names), rec.fields[0].text)
	case slices.EqualFunc(rec.fields, t.names, func(f field, name string) bool { return strings.Trim(f.text, "\ufeff\" ") == name }):
		return Row{}, errors.New("the row repeats the header")
	case strings.HasPrefix(rec.fields[0].text, "\ufeff"):
		return Row{}, errors.New("the row starts with a byte order mark: load concatenated files separately")
	}
	if first := strings.TrimRight(rec.fields[0].text, ": "); slices.ContainsFunc(totalLabels, func(label string) bool { return strings.EqualFold(first, label) }) {
		t.warn(rec.line, "this looks like a row of totals, but is treated as data")
	}
	t.members = t.members[:0]
	for i, f := range rec.fields {
		switch name := t.names[i]; {
		case !utf8.ValidString(f.text):
			return Row{}, errNotUTF8
		case name != "":
			t.members = append(t.members, jsonobj.Member{Name: name, Value: t.value(name, f, rec.line)})
		case f.text == "":
		case i < t.firstNamed: // the row numbers that data frames write
			t.warn(rec.line, fmt.Sprintf("ignored column %d, which has no name", i+1))
		default:
			return Row{}, fmt.Errorf("column %d has a value but no name: name it in the header, or quote fields that contain %q", i+1, t.separator)
		}
	}
	return t.convert(t.members, nil, rec.line)
}

// value returns a field as a JSON string or null.
func (t *table) value(name string, f field, line int) []byte {
	if !f.quoted && (f.text == "" || f.text == t.Null) {
		return null
	}
	if _, typed := t.types[name]; !typed && !f.quoted && !t.omit[name] {
		switch {
		case f.text == `\N` || f.text == "NULL":
			t.warn(line, fmt.Sprintf("kept %s in column %.60q as text: use --null '%[1]s' if it means null", f.text, name))
		case strings.TrimSpace(f.text) != f.text:
			t.warn(line, fmt.Sprintf("kept the spaces around a value in column %.60q", name))
		}
	}
	if t.marked {
		f.text = strings.TrimPrefix(f.text, textMark)
	}
	return jsonobj.AppendString(make([]byte, 0, len(f.text)+2), f.text)
}
