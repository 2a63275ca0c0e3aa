package rowfile

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

// The columns that an export adds to a document's fields. Read leaves them out of the documents.
const (
	KeyColumn     = "trivet_key"
	ExpiresColumn = "trivet_expires_at"
	// TTLColumn has the full TTL of a key that touch can renew.
	TTLColumn = "trivet_ttl"
	// ValueColumn has the text of a value that is not a JSON object, that jsonobj.Document rejects, or that has
	// a field named like one of these columns.
	ValueColumn = "trivet_value"
	// Key64Column and Value64Column have the base64 of a key or value that is not UTF-8, or that has a NUL byte, which
	// PostgreSQL refuses in text. KeyColumn is then null, or ValueColumn is absent.
	Key64Column   = "trivet_key64"
	Value64Column = "trivet_value64"
)

func isReserved(name string) bool {
	return name == KeyColumn || name == ExpiresColumn || name == TTLColumn || name == ValueColumn || name == Key64Column || name == Value64Column
}

// isText reports whether a key or value can be written without base64.
func isText(data []byte) bool { return utf8.Valid(data) && bytes.IndexByte(data, 0) < 0 }

// needsBase64 reports whether a key or value is written to a base64 column. UTF-8 is, only if that column is written.
func (w *Writer) needsBase64(data []byte, column string) bool {
	return !isText(data) && (!w.Selected || w.Columns.Has(column) || !utf8.Valid(data))
}

// wantsWholeValues reports whether a value's column is selected, but no field of a document.
func (w *Writer) wantsWholeValues() bool {
	return w.Selected && (w.Columns.Has(ValueColumn) || w.Columns.Has(Value64Column)) &&
		!slices.ContainsFunc(w.Columns.names, func(name string) bool { return !isReserved(name) })
}

// Fields returns the row that represents a pair.
func (w *Writer) Fields(p kvfile.Pair) []jsonobj.Member {
	text := func(name, value string) jsonobj.Member {
		return jsonobj.Member{Name: name, Value: jsonobj.AppendString(nil, value)}
	}
	row := append(make([]jsonobj.Member, 0, 16), text(KeyColumn, string(p.Key)))
	if w.needsBase64(p.Key, Key64Column) {
		row[0].Value = null
		row = append(row, text(Key64Column, base64.StdEncoding.EncodeToString(p.Key)))
	}
	if !p.ExpiresAt.IsZero() {
		row = append(row, text(ExpiresColumn, p.ExpiresAt.UTC().Format(time.RFC3339Nano)))
	}
	if p.TTL > 0 {
		row = append(row, text(TTLColumn, p.TTL.String()))
	}
	if document := jsonobj.Document(p.Value); document != nil && document[0] == '{' && utf8.Valid(p.Value) && !w.wantsWholeValues() {
		all := jsonobj.AppendMembers(row, document)
		if !slices.ContainsFunc(all[len(row):], func(m jsonobj.Member) bool { return isReserved(m.Name) }) {
			return all
		}
	}
	if w.needsBase64(p.Value, Value64Column) {
		return append(row, text(Value64Column, base64.StdEncoding.EncodeToString(p.Value)))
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

// maxColumns is the column limit of a spreadsheet.
const maxColumns = maxFields / 2

// Columns is an ordered set of names. The zero value is empty.
type Columns struct {
	names    []string
	position map[string]int
}

// Add appends a name unless it is present.
func (c *Columns) Add(name string) error {
	if c.Has(name) {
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

// Has reports whether a name is present.
func (c *Columns) Has(name string) bool {
	_, ok := c.position[name]
	return ok
}

// A Writer writes rows. The caller must call Begin first, and flush Out.
type Writer struct {
	Out    *bufio.Writer
	Format Format
	// Columns are the columns to write. It may be empty for JSONLines, which then writes all fields.
	Columns Columns
	// Selected makes Write drop the fields that are not in Columns, instead of failing.
	Selected bool
	// MarkHeader marks the first name in the header. Unless Selected is set, the caller must set it if
	// NeedsMarks is true for any row.
	MarkHeader bool
	// Marked counts the cells that were marked as text, and Inexact the unmarked numbers that a spreadsheet
	// would round.
	Marked, Inexact int64

	cells []jsonobj.Member // the current row, in column order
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
		w.MarkHeader = w.MarkHeader || !w.Selected && slices.ContainsFunc(w.cells, w.marks)
	}
	err := w.writeLine(w.cells, w.MarkHeader)
	w.Marked = 0
	return err
}

// NeedsMarks reports whether any cell of a row returned by [Writer.Fields] needs a mark. It may be called before
// Begin.
func (w *Writer) NeedsMarks(row []jsonobj.Member) bool {
	return slices.ContainsFunc(row, w.marks)
}

// marks reports whether a cell gets a mark. An empty string in ValueColumn needs one, because an empty cell
// there means that the row is a document.
func (w *Writer) marks(m jsonobj.Member) bool {
	return w.Format == SpreadsheetCSV && (needsMark(m.Value) || m.Name == ValueColumn && string(m.Value) == `""`)
}

// Write writes a row returned by [Writer.Fields].
func (w *Writer) Write(row []jsonobj.Member) error {
	if len(w.cells) == 0 {
		return w.writeLine(row, false)
	}
	for i := range w.cells {
		w.cells[i].Value = nil
	}
	for _, m := range row {
		if i, ok := w.Columns.position[m.Name]; ok {
			w.cells[i].Value = m.Value
		} else if !w.Selected {
			return fmt.Errorf("the field %.60q was added during the export: repeat it, or use --columns", m.Name)
		} else if (m.Name == KeyColumn || m.Name == ValueColumn) && string(m.Value) != "null" && w.Columns.Has(m.Name+"64") {
			return fmt.Errorf("the row %.200s has text in %s, not base64: add that column to --columns", row[0].Value, m.Name)
		}
	}
	for i := range w.cells {
		cell := &w.cells[i]
		if cell.Value == nil && w.Selected {
			cell.Value = jsonobj.Find(row, cell.Name)
		}
		if w.used[i] = w.used[i] || cell.Value != nil; cell.Value == nil {
			cell.Value = null
		}
	}
	return w.writeLine(w.cells, false)
}

// Unused returns the columns that no row had.
func (w *Writer) Unused() []string {
	return slices.DeleteFunc(slices.Clone(w.Columns.names), func(name string) bool { return w.used[w.Columns.position[name]] })
}

// writeLine writes a row, or the header. markFirst marks the first cell even if it needs no mark.
func (w *Writer) writeLine(row []jsonobj.Member, markFirst bool) error {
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
			b = w.appendCell(b, m.Value, markFirst && i == 0 || w.marks(m))
		}
	}
	w.line = append(b, end...)
	_, err := w.Out.Write(w.line)
	return err
}

func (w *Writer) appendCell(b, value []byte, mark bool) []byte {
	text := jsonobj.Unquote(value)
	switch first := value[0]; {
	case first == 'n':
		return b
	case mark:
		w.Marked++
		text = textMark + text
	case first != '"' && first != '{' && first != '[':
		if w.Format == SpreadsheetCSV && isLongNumber(value) {
			w.Inexact++
		}
		return append(b, value...)
	}
	return append(append(append(b, '"'), strings.ReplaceAll(text, `"`, `""`)...), '"')
}
