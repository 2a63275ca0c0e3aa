package rowfile

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

// table converts the records of a CSV file.
type table struct {
	layout
	*converter
	// guessed is set if the separator is a tab and no dialect was given, so that the dialect had to be guessed.
	guessed bool
	// mayBeEscaped is set if the file is read as CSV by default but has \N for null. MySQL writes such files,
	// and also escapes with backslashes.
	mayBeEscaped bool
	// ownExport is set if the header has the form that trivet export writes, which has no backslash escapes.
	ownExport bool
	// doubt is set by a value that suggests that the file is being misread. It ends the reading.
	doubt error
	// firstNull has the text of the first null in each column, to detect a column that spells null in two ways.
	firstNull map[string]string
	// firstNamed is the index of the first column with a name.
	firstNamed int
	// rows counts the records that were converted, and firstNumber is the number of the first, if the file numbers them.
	rows, firstNumber int
	members           []jsonobj.Member // buffer that is reused for each row
}

func readCSV(in *bufio.Reader, head []byte, hasBOM bool, o *Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	t, err := newTable(head, hasBOM, o, warn)
	if err != nil {
		return err
	}
	o.recognize(t.describe())
	err = t.each(in, head, func(rec record, r *recordReader) error {
		if err := cmp.Or(t.checkCopyOrCSV(rec, r.escaped), t.checkEscapes(rec)); err != nil {
			return fmt.Errorf("line %d: %w", rec.line, err)
		}
		row, err := t.row(rec)
		if t.doubt != nil {
			return fmt.Errorf("line %d: %w", rec.line, t.doubt)
		}
		row.Line, row.Unterminated, row.Err = rec.line, rec.unterminated, withLastLine(err, rec.line, r.lines)
		return visit(row)
	})
	return cmp.Or(err, t.floatIDs.err())
}

// each calls visit for each record below the header that is not blank.
func (t *table) each(in *bufio.Reader, head []byte, visit func(record, *recordReader) error) error {
	directive := t.dialect == CSV && separatorLine.Match(head)
	r := recordReader{in: in, dialect: t.dialect, separator: t.separator, null: t.Null, detected: t.guessed}
	pairs := t.Key == nil
	var endings lineEndings
	for {
		r.trim = t.spaced && r.lines >= t.line
		rec, err := r.next()
		if err == nil && t.dialect == Copy {
			err = endings.check(rec, rec.line > t.line)
		}
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case rec.blank() && !(pairs && rec.fields[0].quoted && rec.fields[0].text != ""), rec.line == t.headerLine, rec.line == 1 && directive:
		case rec.line <= t.line && pairs && len(rec.fields) > 1 && rec.fields[1].text != "":
			return fmt.Errorf("line %d is a header, but line %d looks like a key and a value: remove one of them; if both are data, use JSON", t.headerLine, rec.line)
		case rec.line <= t.line:
			t.warn(rec.line, fmt.Sprintf("ignored %.60q above the header", rec.fields[0].text))
		default:
			if err := t.checkGuess(rec, r.lines); err != nil {
				return fmt.Errorf("line %d: %w", rec.line, err)
			}
			if err := visit(rec, &r); err != nil {
				return err
			}
		}
	}
}

func chooseLayout(head []byte, hasBOM bool, o *Options) (layout, error) {
	if o.Dialect == TSV || o.Dialect == Copy {
		return findLayout(head, hasBOM, o.Dialect, o)
	}
	if isCopy, orCSV := looksLikeCopy(head, o); isCopy && o.Dialect == Detected {
		if l, err := findLayout(head, hasBOM, Copy, o); err == nil && len(l.names) > 1 {
			l.orCSV = orCSV
			return l, nil
		}
	}
	l, err := findLayout(head, hasBOM, CSV, o)
	if err == nil && l.line == 0 && l.headerLine == 0 && o.Separator == 0 && l.separator != '\t' && len(l.names) > 1 {
		l.separator, err = settleSeparator(head, l.separator, *o)
	}
	return l, err
}

func newTable(head []byte, hasBOM bool, o *Options, warn kvfile.WarnFunc) (*table, error) {
	l, err := chooseLayout(head, hasBOM, o)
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
	// Spreadsheets avoid the comma as a separator in locales where it is the decimal mark. In a CSV file with
	// another separator, a point may therefore group digits.
	c := newConverter(o, l.separator == ',' || l.dialect == Copy, l.spell, warn)
	return &table{
		layout: l, converter: c, guessed: o.Dialect == Detected && l.separator == '\t', firstNull: map[string]string{},
		mayBeEscaped: o.Dialect == Detected && l.dialect == CSV && (o.Null == copyNull || nullField.Match(head)),
		ownExport:    l.headerLine == 1 && exportedHeader.Match(head),
		firstNamed:   slices.IndexFunc(l.names, func(name string) bool { return name != "" }),
	}, nil
}

// checkGuess checks a record against the guessed dialect of a tab-separated file. It fails if another dialect
// would read the record differently.
func (t *table) checkGuess(rec record, lastLine int) error {
	if !t.guessed {
		return nil
	}
	quotedTabs, allQuoted := 0, t.quoted || rec.allQuoted()
	// COPY writes no header by default, and its text cannot be recognized unless it has a null.
	mayBeCopy := t.headerLine == 0 && t.Null == ""
	for i, f := range rec.fields {
		switch inner, enclosed := enclosedInQuotes(f.text); {
		case f.null:
		case t.dialect == Copy && enclosed && strings.Contains(inner, `""`) && !strings.Contains(strings.ReplaceAll(inner, `""`, ""), `"`):
			return errors.New("a field is quoted as in CSV, but the file began like COPY text: use --format csv or --format copy")
		case t.dialect == Copy && enclosed && !t.orCSV:
			return errors.New("a value has quotes: use --format copy to keep them, or --format csv to remove them")
		case t.dialect == Copy:
		case !f.quoted && f.text == copyNull:
			return errors.New(`\N means null in COPY text, which was not recognized: use --format copy, or --format csv --null '\N'`)
		case !f.quoted && f.text == "" && mayBeCopy && t.Key != nil && i < len(t.names):
			if _, typed := t.types[t.names[i]]; !typed && !t.omit[t.names[i]] {
				return errors.New("a field is empty: use --format copy if it is an empty string, as in PostgreSQL's COPY, or --format csv if it is null")
			}
		case f.quoted:
			if quotedTabs += strings.Count(f.text, "\t"); mayBeCopy || !allQuoted && f.text != "" && !strings.ContainsAny(f.text, "\"\t\r\n,;") {
				return errors.New("a value has quotes: use --format csv to remove them, or --format tsv or --format copy to keep them")
			}
		case strings.Contains(f.text, `\`):
			if _, usual := unescape([]byte(f.text), '\t'); usual {
				return errors.New("a backslash may be an escape: use --format copy if PostgreSQL's COPY or MySQL's INTO OUTFILE wrote the file, --format copy --null NULL if mysql --batch did, or --format csv to keep it")
			}
		}
	}
	if quotedTabs > 0 && quotedTabs == (lastLine-rec.line)*(len(t.names)-1) && !allQuoted {
		return fmt.Errorf("a quoted field ends in line %d, but each of these lines could be a row: use --format tsv if they are, or --format csv", lastLine)
	}
	return nil
}

// nullField matches \N as a whole field.
var nullField = regexp.MustCompile(`(?m)(^|[,;|\t])\\N([,;|\t\r]|$)`)

// mysqlEscape matches an escape sequence of MySQL's INTO OUTFILE. It also matches a trailing backslash, because
// the CSV reader may have taken the escaped quote or separator for the end of the field.
var mysqlEscape = regexp.MustCompile(`\\([\\0",;|\t\n]|$)`)

var (
	// redisText matches printable ASCII in which each backslash begins an escape of redis-cli. A quote rules it
	// out, because redis-cli writes quotes in a way that is not valid CSV.
	redisText = regexp.MustCompile(`^([ !#-\[\]-~]|\\[\\nrtab]|\\x[0-9a-f]{2})*$`)
	// notRedisText matches a bytea value of PostgreSQL, and the start of a Windows path.
	notRedisText = regexp.MustCompile(`^(\\x[0-9a-f]*$|[A-Za-z]:\\[^\\])`)
)

// hasRedisEscape reports whether a CSV field looks as if redis-cli has escaped some of its bytes.
func hasRedisEscape(field string) bool {
	return strings.Contains(field, `\`) && redisText.MatchString(field) && !notRedisText.MatchString(field)
}

var errRedisEscape = errors.New(`a field has an escape such as \xc3 or \n: if redis-cli --csv wrote the file, use trivet-export-redis instead; to keep the backslash, use --format csv`)

// checkEscapes fails if no dialect was given, and a record has a backslash that may be an escape of MySQL or redis-cli.
func (t *table) checkEscapes(rec record) error {
	if t.Dialect != Detected || t.ownExport {
		return nil
	}
	for i, f := range rec.fields {
		switch {
		case !strings.Contains(f.text, `\`):
		case !f.quoted && f.text == copyNull:
			t.mayBeEscaped = t.dialect == CSV
		case i < len(t.names) && t.omit[t.names[i]], t.guessed && !f.quoted: // checkGuess covers unquoted fields in a guessed dialect
		case t.mayBeEscaped && mysqlEscape.MatchString(f.text):
			return errors.New("a backslash may be an escape: if MySQL's INTO OUTFILE wrote the file, export it without a FIELDS clause and use --format copy; otherwise use --format csv")
		case f.quoted && strings.Contains(f.text, `\x`) && hasRedisEscape(f.text):
			return errRedisEscape
		}
	}
	return nil
}

func enclosedInQuotes(text string) (inner string, ok bool) {
	if len(text) < 2 || text[0] != '"' || text[len(text)-1] != '"' {
		return "", false
	}
	return text[1 : len(text)-1], true
}

var totalLabels = []string{"total", "totals", "subtotal", "grand total", "sum", "summe"}

// isRowNumber reports whether a field is the position of the current row, counted from 0 as by pandas, or from 1 as by
// R. Any other label is data, even if it is a number.
func (t *table) isRowNumber(text string) bool {
	if t.rows == 1 && text == "1" {
		t.firstNumber = 1
	}
	return text == strconv.Itoa(t.firstNumber+t.rows-1)
}

func (t *table) row(rec record) (Row, error) {
	t.rows++
	switch {
	case rec.err != nil:
		return Row{}, rec.err
	case t.dialect != Copy && len(t.names) == 1 && len(rec.fields) == 1 && rec.fields[0].text == `\.` && !rec.fields[0].quoted && t.Dialect == Detected:
		t.doubt = errors.New(`the row is \.: use --format copy if PostgreSQL's COPY or pg_dump wrote the file, or --format csv if it is data`)
	case t.dialect != Copy && len(t.names) > 1 && len(rec.fields) == 1 && rec.fields[0].text == `\.`:
		return Row{}, errors.New(`the row is \., which ends the COPY text of PostgreSQL and pg_dump: use --format copy`)
	case len(rec.fields) > len(t.names):
		return Row{}, fmt.Errorf("the row has %d columns instead of %d: quote fields that contain %q", len(rec.fields), len(t.names), t.separator)
	case len(rec.fields) < len(t.names):
		return Row{}, fmt.Errorf("the row has %d of %d columns, starting with %.40q", len(rec.fields), len(t.names), rec.fields[0].text)
	case slices.EqualFunc(rec.fields, t.names, func(f field, name string) bool { return strings.Trim(f.text, "\ufeff\" ") == name }):
		return Row{}, errors.New("the row repeats the header")
	case strings.HasPrefix(rec.fields[0].text, "\ufeff"):
		return Row{}, errors.New("the row starts with a byte order mark: load concatenated files separately")
	}
	if first := strings.TrimRight(rec.fields[0].text, ": "); t.dialect == CSV && !t.ownExport &&
		slices.ContainsFunc(totalLabels, func(label string) bool { return strings.EqualFold(first, label) }) {
		if t.Dialect == Detected {
			return Row{}, errors.New("this looks like a row of totals: use --format csv if it is data")
		}
		t.warn(rec.line, "this looks like a row of totals, but was read as data")
	}
	t.members = t.members[:0]
	for i, f := range rec.fields {
		switch name := t.names[i]; {
		case !utf8.ValidString(f.text):
			return Row{}, errNotUTF8
		case name != "":
			t.members = append(t.members, jsonobj.Member{Name: name, Value: t.value(name, f, rec.line)})
		case f.text == "":
		case i < t.firstNamed && t.isRowNumber(f.text): // data frames write their labels in unnamed leading columns
			t.warn(rec.line, fmt.Sprintf("ignored column %d, which has no name and numbers the rows", i+1))
		case i < t.firstNamed:
			t.doubt = fmt.Errorf("column %d has the label %.60q but no name: name it in the header or with --columns, and pass that name to --omit if you do not need it", i+1, f.text)
			return Row{}, t.doubt
		default:
			return Row{}, fmt.Errorf("column %d has a value but no name: name it in the header, or quote fields that contain %q", i+1, t.separator)
		}
	}
	return t.convert(t.members, nil, rec.line)
}

// value returns a field as a JSON string or null.
func (t *table) value(name string, f field, line int) []byte {
	if f.null || !f.quoted && f.text == "" && t.dialect != Copy && (t.Null == "" || t.Dialect != UnmarkedCSV) {
		if _, typed := t.types[name]; t.Null != "" && !typed && !t.omit[name] {
			if first, seen := t.firstNull[name]; !seen {
				t.firstNull[name] = f.text
			} else if (first == "") != (f.text == "") && t.Dialect == Detected {
				t.doubt = fmt.Errorf("column %.60q has both %s and empty fields: use --format raw-csv if those are empty strings, or --format csv if they are null", name, t.Null)
			}
		}
		return null
	}
	if _, typed := t.types[name]; !typed && !f.quoted && !t.omit[name] {
		switch mayBeNull := (f.text == copyNull && t.dialect != Copy || f.text == "NULL") && t.Null == ""; {
		case mayBeNull && (t.Dialect != Detected || t.dialect == Copy):
			t.warn(line, fmt.Sprintf("kept the text %s in column %.60q: use --null '%[1]s' if it means null", f.text, name))
		case mayBeNull:
			t.doubt = fmt.Errorf("column %.60q has %s: use --null '%[2]s' if it means null, or --format csv if it is text", name, f.text)
		case t.dialect != Copy && strings.TrimSpace(f.text) != f.text:
			t.warn(line, fmt.Sprintf("kept the spaces around a value in column %.60q", name))
		}
	}
	switch {
	case t.omit[name]:
	case t.marked && strings.Contains(f.text, "E+") && roundedID.MatchString(f.text):
		if _, typed := t.types[name]; !typed && !t.ownExport {
			t.doubt = fmt.Errorf("a spreadsheet may have rounded a number in column %.60q: format the column as a number and save it again, or give it a --type to accept it", name)
		}
	case t.marked, t.exported && f.quoted && (isMarked(f.text) || name == ValueColumn && f.text == textMark):
		if !t.marked { // warn, because other programs can write the same header as trivet export
			t.warn(line, "removed a leading apostrophe, as for a file of trivet export: use --format raw-csv to keep it")
		}
		f.text = strings.TrimPrefix(f.text, textMark)
	case t.Dialect == Detected && t.dialect == CSV && looksMarked(f.text):
		t.warn(line, fmt.Sprintf("kept a leading apostrophe in column %.60q: use --format spreadsheet if it marks text", name))
	}
	return jsonobj.AppendString(make([]byte, 0, len(f.text)+strings.Count(f.text, `"`)+2), f.text)
}
