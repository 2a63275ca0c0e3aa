package kvfile

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"trivet/internal/textfile"
)

// readCSV reads a two-column CSV file. line is the number of its first line, which determines the separator and
// may be a header.
func readCSV(in *bufio.Reader, line int, visit func(Pair) error, warn WarnFunc) error {
	comma, line, err := findSeparator(in, line)
	if err != nil {
		return err
	}
	r := csv.NewReader(&quotedLineEnds{in: in})
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = comma, -1, true
	rows := table{comma: comma, warn: warn}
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
		at, _ := r.FieldPos(0) // FieldPos would panic after a read error
		p, err := rows.pairOf(record, at+line-1)
		if err == nil && p.Key != nil {
			err = visit(p)
		}
		if err != nil {
			return err
		}
	}
}

// table holds the layout inferred from the rows read so far.
type table struct {
	warn      WarnFunc
	comma     rune
	width     int // columns in the first non-empty row; 0 until then
	keyColumn int
	// begun is set once a header or a non-empty value has been read. Until then, a row without a value may be a
	// title above the header.
	begun bool
	// suspect holds the first row if it may be a header, until the second row decides that.
	suspect Pair
}

// pairOf returns the pair in a row. For an empty row or the header, it returns a Pair with a nil Key.
func (t *table) pairOf(record []string, line int) (none Pair, err error) {
	// Skip empty rows, which spreadsheets export if they once had content.
	if len(record) > 1 && allEmpty(record) || len(record) == 1 && t.width > 0 && strings.TrimSpace(record[0]) == "" {
		return none, nil
	}
	first := t.width == 0
	if first {
		t.width = len(record)
	}
	switch {
	case first && len(record) > 2 && isExportKeyColumn(record[0]) && !allEmpty(record[2:]):
		return none, fmt.Errorf("line %d has %d columns: %s", line, len(record), exportHint)
	case len(record) < 2 || !allEmpty(record[2:]):
		return none, fmt.Errorf("line %d has %d columns, expected a key and a value: quote fields that contain %q, or use --key to load rows as documents", line, len(record), t.comma)
	case len(record) != t.width: // the extra column may come from an unquoted value that ends with the separator
		return none, fmt.Errorf("line %d has %d columns, but earlier lines have %d: use two, and quote fields that contain %q", line, len(record), t.width, t.comma)
	case strings.HasPrefix(record[0], "\ufeff"):
		return none, fmt.Errorf("line %d begins with a byte order mark: load concatenated files separately", line)
	}
	one, two := title(record[0]), title(record[1])
	switch header := one != "" && two != "" && one != two; {
	case header && first:
		if t.begun = true; two == "key" {
			t.keyColumn = 1
		}
		return none, nil
	case header:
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
	p := Pair{Key: []byte(key), Value: []byte(value), Line: line, Padded: padded(key) || padded(value)}
	t.warnOfHeader(p, first)
	if HasRedisEscape(key) || HasRedisEscape(value) {
		t.warn(line, RedisEscapeWarning)
	}
	return p, nil
}

// RedisEscapeWarning is the warning about a field for which [HasRedisEscape] is true.
const RedisEscapeWarning = `kept an escape such as \xc3 or \n as text: if redis-cli --csv wrote the file, export it with redis-cli --json instead`

var (
	// redisText matches printable ASCII in which each backslash begins an escape of redis-cli. A quote rules it
	// out, because redis-cli writes quotes in a way that is not valid CSV.
	redisText = regexp.MustCompile(`^([ !#-\[\]-~]|\\[\\nrtab]|\\x[0-9a-f]{2})*$`)
	// notRedisText matches a bytea value of PostgreSQL, and the start of a Windows path.
	notRedisText = regexp.MustCompile(`^(\\x[0-9a-f]*$|[A-Za-z]:\\[^\\])`)
)

// HasRedisEscape reports whether a CSV field looks as if redis-cli has escaped some of its bytes.
func HasRedisEscape(field string) bool {
	return strings.Contains(field, `\`) && redisText.MatchString(field) && !notRedisText.MatchString(field)
}

var (
	words      = regexp.MustCompile(`^[\pL_ ][\pL_ -]*$`)
	columnName = regexp.MustCompile(`(?i)^\s*((\pL*[_ ])?(id|key)|uuid|sku|code|(user)?name|e-?mail)\s*$`)
)

// warnOfHeader warns if the first row looks like column names: either it starts with the key column of trivet
// export, or it has only words and its key is a common column name or the next key contains a digit or @. The
// row is still loaded, because it may be data.
func (t *table) warnOfHeader(p Pair, first bool) {
	switch {
	case first && isExportKeyColumn(string(p.Key)):
		t.warn(p.Line, "this header is treated as a key: "+exportHint)
		return
	case first && words.Match(p.Key) && words.Match(p.Value):
		if t.suspect = p; !columnName.Match(p.Key) {
			return
		}
	case t.suspect.Key == nil || !bytes.ContainsAny(p.Key, "0123456789@"):
		t.suspect = Pair{}
		return
	}
	t.warn(t.suspect.Line, fmt.Sprintf("this looks like a header, but is treated as the key %.60q: use --key to load rows as documents, or start the file with key%cvalue", t.suspect.Key, t.comma))
	t.suspect = Pair{}
}

// findSeparator infers the separator from the first line. It consumes that line only if it is Excel's "sep=" directive.
// next is the number of the first unread line.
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
		return 0, 0, fmt.Errorf("line %d: the columns are separated by tabs: use --key to load rows as documents, or save the file as CSV", line)
	case semicolons: // spreadsheets in locales with a decimal comma
		return ';', line, nil
	}
	return ',', line, nil
}

// unquoted returns a line of CSV without its quoted parts.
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

// isExportKeyColumn reports whether name is the key column of trivet export, with or without the apostrophe
// that an export for spreadsheets adds.
func isExportKeyColumn(name string) bool { return strings.TrimPrefix(name, "'") == exportKeyColumn }
