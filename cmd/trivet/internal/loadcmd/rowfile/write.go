package rowfile

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/jsondoc"
)

// The columns that an export adds to a document's fields. Read leaves them out of the documents.
const (
	KeyColumn     = "trivet_key"
	ExpiresColumn = "trivet_expires_at"
	// TTLColumn has the full TTL of a key that touch can renew, as written by kvfile.FormatTTL.
	TTLColumn = "trivet_ttl"
	// EvictableColumn is true for an evictable key, and absent for any other.
	EvictableColumn = "trivet_evictable"
	// ValueColumn has the text of a value that is not a JSON object, that jsonobj.Splitter rejects, or that has
	// a field named like one of these columns.
	ValueColumn = "trivet_value"
	// Key64Column and Value64Column have the base64 of a key or value that is not UTF-8, or that has a NUL byte, which
	// PostgreSQL refuses in text. KeyColumn is then null, or ValueColumn is absent.
	Key64Column   = "trivet_key64"
	Value64Column = "trivet_value64"
)

func isReserved(name string) bool {
	return name == KeyColumn || name == ExpiresColumn || name == TTLColumn || name == EvictableColumn ||
		name == ValueColumn || name == Key64Column || name == Value64Column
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

// Fields returns the row that represents a pair. The next call reuses the row.
func (w *Writer) Fields(p kvfile.Pair) (row []jsonobj.Member) {
	defer func() { w.row = row }()
	text := func(name, value string) jsonobj.Member {
		return jsonobj.Member{Name: name, Value: jsonobj.AppendString(make([]byte, 0, len(value)+2), value)}
	}
	row = append(w.row[:0], text(KeyColumn, string(p.Key)))
	if w.needsBase64(p.Key, Key64Column) {
		row[0].Value = null
		row = append(row, text(Key64Column, base64.StdEncoding.EncodeToString(p.Key)))
	}
	if !p.ExpiresAt.IsZero() {
		row = append(row, text(ExpiresColumn, p.ExpiresAt.UTC().Format(time.RFC3339Nano)))
	}
	if p.TTL > 0 {
		row = append(row, text(TTLColumn, kvfile.FormatTTL(p)))
	}
	if p.Evictable {
		row = append(row, jsonobj.Member{Name: EvictableColumn, Value: []byte("true")})
	}
	if document, members := w.splitter.SplitShared(p.Value); document != nil && !w.wantsWholeValues() &&
		!slices.ContainsFunc(members, func(m jsonobj.Member) bool { return isReserved(m.Name) }) {
		return append(row, members...)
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

// find returns the position of a name. It tries guess first, because most rows have their fields in column order.
func (c *Columns) find(name string, guess int) (position int, ok bool) {
	if guess < len(c.names) && c.names[guess] == name {
		return guess, true
	}
	position, ok = c.position[name]
	return position, ok
}

// A Writer writes rows. The caller must call Begin before Write and WriteDraft, and flush Out.
type Writer struct {
	Out    *bufio.Writer
	Format Format
	// Columns are the columns to write. It may be empty for JSONLines, which then writes all fields.
	Columns Columns
	// Selected makes Write drop the fields that are not in Columns, instead of failing.
	Selected bool
	// MarkHeader marks the first name in the header. AppendDraft sets it if a cell needs a mark.
	MarkHeader bool
	// Marked counts the cells that were marked as text, and Inexact the unmarked numbers that a spreadsheet
	// would round.
	Marked, Inexact int64

	cells []jsonobj.Member // the current row, in column order
	used  []bool
	// hasTTL is set if a draft has a cell for TTLColumn.
	hasTTL bool
	// reinterpreted is nil until it is needed.
	reinterpreted *matcher

	// These buffers are reused for each row or cell.
	splitter       jsonobj.Splitter
	row            []jsonobj.Member
	line, unquoted []byte
}

// Begin writes the header, if the format has one.
func (w *Writer) Begin() error {
	w.used, w.cells = make([]bool, len(w.Columns.names)), nil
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
	marked := w.Marked
	err := w.writeLine(w.cells, w.MarkHeader)
	w.Marked = marked
	return err
}

// marks reports whether a cell gets a mark. An empty string in ValueColumn needs one, because an empty cell
// there means that the row is a document.
func (w *Writer) marks(m jsonobj.Member) bool {
	switch {
	case w.Format != SpreadsheetCSV:
		return false
	case m.Value[0] != '"':
		return hasLongWholePart(m.Value)
	case w.reinterpreted == nil:
		w.reinterpreted = newMatcher(reinterpreted)
	}
	return w.reinterpreted.match(w.text(m.Value)) || m.Name == ValueColumn && string(m.Value) == `""`
}

// text returns the text of a JSON string, or the literal of any other value. It is valid until the next call.
func (w *Writer) text(value []byte) []byte {
	switch {
	case value[0] != '"':
		return value
	case bytes.IndexByte(value, '\\') < 0:
		return value[1 : len(value)-1]
	}
	w.unquoted = jsondoc.AppendUnquoted(w.unquoted[:0], value)
	return w.unquoted
}

// Write writes a row returned by [Writer.Fields].
func (w *Writer) Write(row []jsonobj.Member) error {
	if len(w.cells) == 0 {
		return w.writeLine(row, false)
	}
	for i := range w.cells {
		w.cells[i].Value = nil
	}
	for guess, m := range row {
		if i, ok := w.Columns.find(m.Name, guess); ok {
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
	w.line = append(w.appendLine(w.line[:0], row, markFirst), '\n')
	_, err := w.Out.Write(w.line)
	return err
}

func (w *Writer) appendLine(b []byte, row []jsonobj.Member, markFirst bool) []byte {
	if w.Format == JSONLines {
		b = append(b, '{')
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
	if w.Format == JSONLines {
		b = append(b, '}')
	}
	return b
}

func (w *Writer) appendCell(b, value []byte, mark bool) []byte {
	switch first := value[0]; {
	case first == 'n':
		return b
	case mark:
		w.Marked++
		b = append(b, `"`+textMark...)
	case first != '"' && first != '{' && first != '[':
		if w.Format == SpreadsheetCSV && isLongNumber(value) {
			w.Inexact++
		}
		return append(b, value...)
	default:
		b = append(b, '"')
	}
	text := w.text(value)
	for quote := bytes.IndexByte(text, '"'); quote >= 0; quote = bytes.IndexByte(text, '"') {
		b, text = append(append(b, text[:quote+1]...), '"'), text[quote+1:]
	}
	return append(append(b, text...), '"')
}
