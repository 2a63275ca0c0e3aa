package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/jsonobj"
)

// maxTitleRows is the number of rows that may precede the header.
const maxTitleRows = 20

// separatorLine matches the line with which Excel names the separator.
var separatorLine = regexp.MustCompile(`^(?i)"?sep=([^\r\n"])"?[ ,;\t]*[\r\n]`)

// laterJSON matches JSON that starts after the first line.
var laterJSON = regexp.MustCompile(`\n(\[\s*)?\{\s*"`)

// layout describes the start of a CSV file.
type layout struct {
	// dialect is CSV, TSV or Copy.
	dialect   Dialect
	separator byte
	names     []string
	// line is the last line before the data, and headerLine is the first line of the header. Each is 0 if there
	// is no such line.
	line, headerLine int
	// spaced reports whether the header has a space after every separator, which is then not part of any field.
	spaced bool
	// marked is set if an apostrophe marks text cells, as in SpreadsheetCSV. quoted is set if the header has
	// quotes.
	marked, quoted bool
	// exported is set if the header has exactly the form that trivet export --columns writes. Such a file may
	// have marked cells, although its header has no mark.
	exported bool
	// orCSV is set if Copy was detected, and CSV fits as well.
	orCSV bool
	// looseTab reports whether the first row has a tab outside quotes that is not the separator.
	looseTab bool
}

// findLayout finds the separator and the header in the start of a file. The header is the first row that has
// all columns of the key. If several separators produce one, the earliest and then the widest is chosen.
// Without a header, the tab is preferred if the first row has an unquoted one and tabs give every row the same
// width, because COPY does not quote the commas in a value.
func findLayout(head []byte, hasBOM bool, dialect Dialect, o *Options) (layout, error) {
	separators, start := []byte(",;\t|"), 0
	if dialect != CSV {
		separators = []byte{'\t'}
	} else if m := separatorLine.FindSubmatch(head); m != nil {
		separators, start = m[1][:1], 1
	}
	if o.Separator != 0 {
		separators = []byte{o.Separator}
	}
	var best, widest layout
	for _, separator := range separators {
		found, seen := searchHeader(head, hasBOM, layout{dialect: dialect, separator: separator, line: start}, o)
		if found.names != nil && (best.names == nil || found.headerLine < best.headerLine ||
			found.headerLine == best.headerLine && len(found.names) > len(best.names)) {
			best = found
		}
		if separator == '\t' && found.names != nil && best.headerLine == 0 && best.looseTab && tryDialect(head[:bytes.LastIndexByte(head, '\n')+1], Copy).faults == 0 {
			best = found
		}
		if len(seen.names) > len(widest.names) {
			widest = seen
		}
	}
	switch {
	case best.names != nil:
		return best, nil
	case !utf8.ValidString(strings.Join(widest.names, "")):
		return best, fmt.Errorf("line %d: %w", widest.headerLine, errNotUTF8)
	case laterJSON.Match(head):
		return best, errors.New("the input looks like JSON with other text before it: remove that text")
	case o.Columns != nil:
		return best, fmt.Errorf("line %d has %d columns, but --columns names %d: check the list, or use --separator", max(1, widest.headerLine), len(widest.names), len(o.Columns))
	}
	return best, fmt.Errorf("no header has the key columns %s; line %d has %s: correct --key, or use --columns if there is no header",
		listNames(o.Key.columns()), max(1, widest.headerLine), listNames(widest.names))
}

// searchHeader looks for the header after line assumed.line, using assumed's dialect and separator. It also
// returns the widest row, for error messages.
func searchHeader(head []byte, hasBOM bool, assumed layout, o *Options) (found, widest layout) {
	start := assumed.line
	r := recordReader{in: bufio.NewReaderSize(bytes.NewReader(head), len(head)), dialect: assumed.dialect, separator: assumed.separator}
	for rows := 0; rows <= maxTitleRows; {
		rec, err := r.next()
		if err != nil {
			break
		}
		if rec.line <= start || rec.blank() {
			continue
		}
		rows++
		l := assumed
		l.line, l.headerLine, l.spaced = r.lines, rec.line, len(rec.fields) > 1 && l.dialect == CSV
		for i, f := range rec.fields {
			name := strings.TrimSpace(f.text)
			if i > 0 && (f.quoted || !strings.HasPrefix(f.text, " ")) {
				l.spaced = false
			} else if i > 0 {
				name = strings.Trim(name, `"`)
			}
			l.names, l.quoted = append(l.names, name), l.quoted || f.quoted
			l.looseTab = l.looseTab || !f.quoted && strings.Contains(f.text, "\t")
		}
		l.marked = o.Dialect == MarkedCSV || o.Dialect != UnmarkedCSV && hasMarkedHeader(l.names, hasBOM, o)
		l.exported = o.Dialect != UnmarkedCSV && l.dialect == CSV && hasBOM && rec.line == 1 && exportedHeader.Match(head)
		for i, name := range l.names {
			if l.marked || l.exported && isMarked(name) {
				l.names[i] = strings.TrimPrefix(name, textMark)
			}
		}
		if len(l.names) > len(widest.names) {
			widest = l
		}
		if o.Columns != nil {
			if len(l.names) != len(o.Columns) {
				break
			}
			// The row is a header if it has the same names. It may lack some, which is how Columns can add them.
			if !slices.EqualFunc(l.names, o.Columns, func(name, given string) bool { return name == "" || strings.EqualFold(name, given) }) {
				l.line, l.headerLine, l.spaced, l.exported, l.marked = start, 0, false, false, o.Dialect == MarkedCSV
			}
			l.names = o.Columns
			return l, widest
		}
		if rec.err == nil && !slices.ContainsFunc(o.Key.columns(), func(name string) bool { return findColumn(l.names, name) < 0 }) {
			return l, widest
		}
	}
	return layout{}, widest
}

// describe names the format for the user.
func (l layout) describe() string {
	text := map[Dialect]string{CSV: "CSV", TSV: "unquoted text", Copy: "PostgreSQL COPY text"}[l.dialect] + ", separated by "
	text += cmp.Or(map[byte]string{',': "commas", ';': "semicolons", '\t': "tabs"}[l.separator], fmt.Sprintf("%q", l.separator))
	if l.headerLine == 0 {
		text += ", without a header"
	} else {
		text += fmt.Sprintf(", with the header in line %d", l.headerLine)
	}
	if l.marked {
		text += ", and with apostrophes that mark text"
	}
	return text
}

// spell returns the header's spelling of a name, or the name itself if the file lacks that column.
func (l layout) spell(name string) string {
	if i := findColumn(l.names, name); i >= 0 {
		return l.names[i]
	}
	return name
}

// findColumn returns the index of name in names, or -1. It tries an exact match, then a match that ignores
// case, and then reads name as a JSON Pointer such as /id.
func findColumn(names []string, name string) int {
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	if i := slices.IndexFunc(names, func(other string) bool { return strings.EqualFold(other, name) }); i >= 0 {
		return i
	}
	return slices.Index(names, jsonobj.TopLevel(name))
}
