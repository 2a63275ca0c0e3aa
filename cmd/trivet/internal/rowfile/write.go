package rowfile

import (
	"bufio"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

// The columns that an export adds to a document's fields. Read leaves them out of the documents.
const (
	KeyColumn     = "trivet_key"
	ExpiresColumn = "trivet_expires_at"
	// ValueColumn has the text of a value that is not a JSON object.
	ValueColumn = "trivet_value"
)

func isReserved(name string) bool {
	return name == KeyColumn || name == ExpiresColumn || name == ValueColumn
}

// Fields returns the row that represents a pair, whose key and value must be UTF-8.
func Fields(p kvfile.Pair) []jsonobj.Member {
	text := func(name, value string) jsonobj.Member {
		return jsonobj.Member{Name: name, Value: jsonobj.AppendString(nil, value)}
	}
	row := append(make([]jsonobj.Member, 0, 16), text(KeyColumn, string(p.Key)))
	if !p.ExpiresAt.IsZero() {
		row = append(row, text(ExpiresColumn, p.ExpiresAt.UTC().Format(time.RFC3339Nano)))
	}
	if document := jsonobj.Document(p.Value); document != nil && document[0] == '{' {
		all := jsonobj.AppendMembers(row, document)
		if !slices.ContainsFunc(all[len(row):], func(m jsonobj.Member) bool { return isReserved(m.Name) }) {
			return all
		}
	}
	return append(row, text(ValueColumn, string(p.Value)))
}

// Format is the format of an export.
type Format int

const (
	JSONLines Format = iota
	// RawCSV follows PostgreSQL: null is an empty field, and text is quoted.
	RawCSV
	// SpreadsheetCSV adds a byte order mark, and puts textMark before cells that a spreadsheet would change.
	SpreadsheetCSV
)

const (
	byteOrderMark = "\ufeff"
	textMark      = "'"
	// spreadsheetDigits is the precision of a spreadsheet's numbers.
	spreadsheetDigits = 15
	// maxColumns is the width of a spreadsheet.
	maxColumns = maxFields / 2
)

// Columns is an ordered set of names. The zero value is empty.
type Columns struct {
	names    []string
	position map[string]int
}

// Add appends a name unless it is present.
func (c *Columns) Add(name string) error {
	if _, ok := c.position[name]; ok {
		return nil
	}
	if len(c.names) == maxColumns {
		return fmt.Errorf("the documents have more than %d different fields: choose some with --columns, or use --format jsonl", maxColumns)
	}
	if c.position == nil {
		c.position = map[string]int{}
	}
	c.position[name], c.names = len(c.names), append(c.names, name)
	return nil
}

// A Writer writes rows. The caller must call Begin first, and flush Out.
type Writer struct {
	Out    *bufio.Writer
	Format Format
	// Columns may be empty for JSONLines, which then has all fields.
	Columns Columns
	// Selected makes Write drop the fields that are not in Columns, instead of failing.
	Selected bool
	// Marked counts the cells that were marked as text.
	Marked int64

	cells []jsonobj.Member // by column
	used  []bool
	line  []byte
}

// Begin writes the header, if the format has one.
func (w *Writer) Begin() error {
	w.used = make([]bool, len(w.Columns.names))
	for _, name := range w.Columns.names {
		w.cells = append(w.cells, jsonobj.Member{Name: name, Value: jsonobj.AppendString(nil, name)})
	}
	switch w.Format {
	case JSONLines:
		return nil
	case SpreadsheetCSV:
		_, _ = w.Out.WriteString(byteOrderMark) // the next write returns the error again
	}
	return w.writeLine(w.cells)
}

// Write writes a result of Fields.
func (w *Writer) Write(row []jsonobj.Member) error {
	if len(w.cells) == 0 {
		return w.writeLine(row)
	}
	for i := range w.cells {
		w.cells[i].Value = null
	}
	for _, m := range row {
		if i, ok := w.Columns.position[m.Name]; ok {
			w.cells[i].Value, w.used[i] = m.Value, true
		} else if !w.Selected {
			return fmt.Errorf("the field %.60q was added during the export: repeat it, or use --columns", m.Name)
		}
	}
	return w.writeLine(w.cells)
}

// Unused returns the columns that no row had.
func (w *Writer) Unused() []string {
	return slices.DeleteFunc(slices.Clone(w.Columns.names), func(name string) bool { return w.used[w.Columns.position[name]] })
}

func (w *Writer) writeLine(row []jsonobj.Member) error {
	b, end := w.line[:0], "\n"
	if w.Format == JSONLines {
		b, end = append(b, '{'), "}\n"
	}
	for i, m := range row {
		if i > 0 {
			b = append(b, ',')
		}
		if w.Format == JSONLines {
			b = append(append(jsonobj.AppendString(b, m.Name), ':'), m.Value...)
		} else {
			b = w.appendCell(b, m.Value)
		}
	}
	w.line = append(b, end...)
	_, err := w.Out.Write(w.line)
	return err
}

func (w *Writer) appendCell(b, value []byte) []byte {
	text := jsonobj.Unquote(value)
	switch first := value[0]; {
	case first == 'n':
		return b
	case w.Format == SpreadsheetCSV && (first == '"' && reinterpreted.MatchString(text) || isLongNumber(value)):
		w.Marked++
		text = textMark + text
	case first != '"' && first != '{' && first != '[':
		return append(b, value...)
	}
	return append(append(append(b, '"'), strings.ReplaceAll(text, `"`, `""`)...), '"')
}

// numeric matches any mix of digits, punctuation, exponents, AM, PM and English months.
const numeric = `(?:[\p{Nd}\s\pZ\p{Sc}.,:/%()+−-]|e|[ap]m?|(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6})*`

// reinterpreted matches text that a spreadsheet may read as a formula, error, boolean, number or date even if it is
// quoted, and text that already starts with textMark.
var reinterpreted = regexp.MustCompile(`(?i)^(?:['\t\r\n]|[\s\pZ]*(?:[=+@#＝＋－＠-]|(?:true|false)\s*$)|` + numeric + `\p{Nd}(?:T\p{Nd})?` + numeric + `Z?$)`)

// isLongNumber reports whether a JSON value is a number that a spreadsheet would round.
func isLongNumber(value []byte) bool {
	if len(value) <= spreadsheetDigits || value[0] != '-' && (value[0] < '0' || value[0] > '9') {
		return false
	}
	return len(strings.TrimLeft(strings.Replace(string(value), ".", "", 1), "-0")) > spreadsheetDigits
}
