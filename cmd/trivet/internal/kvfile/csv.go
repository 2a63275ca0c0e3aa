package kvfile

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/internal/textfile"
)

// readCSV reads two columns, separated as the first line says. That one may be a heading; line is its number.
func readCSV(in *bufio.Reader, line int, visit func(Pair) error) error {
	comma, line, err := findSeparator(in, line)
	if err != nil {
		return err
	}
	r := csv.NewReader(&quotedLineEnds{in: in})
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = comma, -1, true
	rows := table{comma: comma}
	for {
		record, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if wrong := (*csv.ParseError)(nil); errors.As(err, &wrong) {
			return fmt.Errorf("line %d: %w in CSV", wrong.StartLine+line-1, wrong.Err)
		}
		if err != nil {
			return err
		}
		at, _ := r.FieldPos(0) // panics if there was an error
		p, err := rows.pairOf(record, at+line-1)
		if err == nil && p.Key != nil {
			err = visit(p)
		}
		if err != nil {
			return err
		}
	}
}

// table is what the rows so far say about the next one.
type table struct {
	comma     rune
	width     int // of the first row that is not empty; 0 before it
	keyColumn int
	// begun is set by a heading or a value. A row without a value before that may be a title.
	begun bool
}

// pairOf returns the pair in a row. It has no key if the row is empty or the heading.
func (t *table) pairOf(record []string, line int) (none Pair, err error) {
	// Spreadsheets also save rows and columns that were once used, and are empty now.
	if len(record) > 1 && allEmpty(record) || len(record) == 1 && t.width > 0 && strings.TrimSpace(record[0]) == "" {
		return none, nil
	}
	first := t.width == 0
	if first {
		t.width = len(record)
	}
	switch {
	case len(record) < 2 || !allEmpty(record[2:]):
		return none, fmt.Errorf("line %d has %d columns, expected a key and a value: quote fields that contain %q", line, len(record), t.comma)
	case len(record) != t.width: // the empty column may be a separator at the end of a value
		return none, fmt.Errorf("line %d has %d columns, but earlier lines have %d: use two, and quote fields that contain %q", line, len(record), t.width, t.comma)
	case strings.HasPrefix(record[0], "\ufeff"):
		return none, fmt.Errorf("line %d begins with a byte order mark: load concatenated files separately", line)
	}
	one, two := title(record[0]), title(record[1])
	switch heading := one != "" && two != "" && one != two; {
	case heading && first:
		if t.begun = true; two == "key" {
			t.keyColumn = 1
		}
		return none, nil
	case heading:
		return none, fmt.Errorf("line %d is a header but not the first line: remove it or the lines above it; if it is data, use JSON", line)
	case !t.begun && (one != "" || two != ""):
		return none, fmt.Errorf("line %d may be a header: if so, name its columns key and value; otherwise add key%cvalue as the first line", line, t.comma)
	}
	key, value := record[t.keyColumn], record[1-t.keyColumn]
	switch {
	case !utf8.ValidString(key), !utf8.ValidString(value):
		return none, fmt.Errorf("line %d: %w", line, textfile.ErrNotUTF8)
	case key == "":
		return none, fmt.Errorf("line %d has no key", line)
	}
	t.begun = t.begun || value != ""
	return Pair{Key: []byte(key), Value: []byte(value), Line: line, Padded: padded(key) || padded(value)}, nil
}

// findSeparator returns what separates the columns, by the first line. Some spreadsheets write a line that only names it. That one is read, and
// next is the number of the line after it; otherwise nothing is read, and next is line.
func findSeparator(in *bufio.Reader, line int) (comma rune, next int, err error) {
	first, err := in.Peek(64 << 10)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, err
	}
	head, _, _ := strings.Cut(string(first), "\n")
	head = strings.TrimRight(head, "\r")
	if named, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(head)), "sep="); ok && (named == ";" || named == ",") {
		_, _ = in.ReadString('\n')
		return rune(named[0]), line + 1, nil
	}
	outside := unquoted(head)
	commas, semicolons, tabs := strings.Contains(outside, ","), strings.Contains(outside, ";"), strings.Contains(outside, "\t")
	switch {
	case strings.Contains(outside, "\r"):
		return 0, 0, fmt.Errorf("line %d ends with a bare carriage return: save the file with Unix or Windows line endings", line)
	case commas && semicolons:
		return 0, 0, fmt.Errorf("line %d has both , and ; so the separator is ambiguous: add the header key,value or key;value", line)
	case tabs && (commas || semicolons):
		return 0, 0, fmt.Errorf("line %d has a tab: if tabs separate the columns, save the file as CSV; if not, write key,value or key;value above it", line)
	case tabs:
		return 0, 0, fmt.Errorf("line %d: the columns are separated by tabs: use trivet list --json, or save the file as CSV", line)
	case semicolons: // spreadsheets, in countries where the comma is in numbers
		return ';', line, nil
	}
	return ',', line, nil
}

// unquoted returns a line of CSV without what stands in quotes.
func unquoted(line string) string {
	var out strings.Builder
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 0 {
			out.WriteString(part)
		}
	}
	return out.String()
}

func allEmpty(fields []string) bool {
	return !slices.ContainsFunc(fields, func(field string) bool { return field != "" })
}

// title returns "key" or "value" if a field is that word, and otherwise "".
func title(field string) string {
	if word := strings.ToLower(strings.TrimSpace(field)); word == "key" || word == "value" {
		return word
	}
	return ""
}

func padded(field string) bool { return strings.Trim(field, " \t") != field }
