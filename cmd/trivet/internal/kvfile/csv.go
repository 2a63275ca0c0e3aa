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
)

// readCSV reads two columns, separated as the first line says. That has the number line, and may be a heading.
func readCSV(in *bufio.Reader, line int, visit func(Pair) error) error {
	comma, line, err := findSeparator(in, line)
	if err != nil {
		return err
	}
	r := csv.NewReader(&quotedLineEnds{in: in})
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = comma, -1, true
	width, keyColumn := 0, 0 // width is that of the first row that is not empty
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
		at += line - 1
		// Spreadsheets also save rows and columns that were once used, and are empty now. Their rows are all equally wide, so one that is
		// wider than the first has a value that ends with the separator.
		if len(record) > 1 && allEmpty(record) || len(record) == 1 && width > 0 && strings.TrimSpace(record[0]) == "" {
			continue
		}
		first := width == 0
		if first {
			width = len(record)
		}
		switch {
		case len(record) < 2 || !allEmpty(record[2:]):
			return fmt.Errorf("line %d has %d columns, and should have a key and a value in the first two; one with a %q in it stands in quotes", at, len(record), comma)
		case len(record) != width:
			return fmt.Errorf("line %d has %d columns, and the lines before it %d; a value with a %q in it stands in quotes", at, len(record), width, comma)
		case first:
			switch one, two := title(record[0]), title(record[1]); {
			case one == "key" && two == "value":
				continue
			case one == "value" && two == "key":
				keyColumn = 1
				continue
			case one != "" || two != "":
				return fmt.Errorf("line %d may be a heading: if it is one, call its columns key and value; if not, write key%cvalue above it", at, comma)
			}
		}
		key, value := record[keyColumn], record[1-keyColumn]
		switch {
		case strings.HasPrefix(record[0], "\ufeff"):
			return fmt.Errorf("line %d begins with a byte order mark, as if another file began there: load each file by itself", at)
		case title(key) != "" && title(value) != "" && title(key) != title(value):
			return fmt.Errorf("line %d is a heading, and not the first line: remove it if it is a second one, and otherwise what is above it", at)
		case !utf8.ValidString(key), !utf8.ValidString(value):
			return fmt.Errorf("line %d: %w", at, errNotUTF8)
		case key == "":
			return fmt.Errorf("line %d has no key", at)
		}
		if err := visit(Pair{Key: []byte(key), Value: []byte(value), Line: at, Padded: padded(key) || padded(value)}); err != nil {
			return err
		}
	}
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
		return 0, 0, fmt.Errorf("line %d ends with a carriage return alone: save the file again, with the line ends of Unix or Windows", line)
	case commas && semicolons:
		return 0, 0, fmt.Errorf("line %d has both , and ; and may be read in two ways: write key,value or key;value above it", line)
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
