package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// The text format of PostgreSQL's COPY has no quotes. A backslash escapes line breaks, separators and itself,
// \N is null, and a line with only \. ends the data.

const copyNull = `\N`

var errNotCopy = errors.New("a backslash does not fit the COPY format: use --format csv or --format tsv to keep backslashes")

// controls maps the letter after a backslash to its character.
var controls = map[byte]byte{'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v'}

// unescape decodes a field. usual reports whether it has only the escapes that COPY TO writes.
func unescape(raw []byte, separator byte) (text []byte, usual bool) {
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw, true
	}
	text, usual = make([]byte, 0, len(raw)), true
	for at := 0; at < len(raw); at++ {
		c := raw[at]
		if c == '\\' && at+1 == len(raw) {
			return text, false
		}
		if c == '\\' {
			at++
			if c = raw[at]; controls[c] != 0 {
				c = controls[c]
			} else if c != '\\' && c != separator && c != '\n' && c != '\r' {
				var more int
				c, more = numericEscape(raw[at:])
				at, usual = at+more, false
			}
		}
		text = append(text, c)
	}
	return text, usual
}

// numericEscape decodes up to three octal digits, or x and up to two hexadecimal ones. Any other character stands
// for itself. more is the number of bytes used after the first.
func numericEscape(rest []byte) (c byte, more int) {
	start, base := 0, 8
	if rest[0] == 'x' {
		start, base = 1, 16
	}
	for end := min(3, len(rest)); end > start; end-- {
		if n, err := strconv.ParseUint(string(rest[start:end]), base, 16); err == nil {
			return byte(n), end - 1
		}
	}
	return rest[0], 0
}

// looksLikeCopy reports whether the start of a file has tabs, uses \N for null, and has fewer invalid records
// as COPY text than as CSV. A tie also counts as COPY text, unless the file has CSV-style quoting. orCSV
// reports such a tie.
func looksLikeCopy(head []byte, o *Options) (isCopy, orCSV bool) {
	if o.Separator != 0 && o.Separator != '\t' || bytes.IndexByte(head, '\t') < 0 {
		return false, false
	}
	if len(head) == lookaheadBytes {
		head = head[:bytes.LastIndexByte(head, '\n')+1]
	}
	if o.Null != copyNull && (o.Null != "" || !bytes.Contains(head, []byte(copyNull))) {
		return false, false
	}
	asCopy, asCSV := tryDialect(head, Copy), tryDialect(head, CSV)
	return (asCopy.hasNull || o.Null == copyNull) && asCopy.faults <= asCSV.faults && (asCopy.faults < asCSV.faults || !asCSV.quotesMatter), asCopy.faults == asCSV.faults
}

// checkCopyOrCSV applies to a file that parses equally well as COPY text and as CSV. It fails if a record has
// different values in the two formats.
func (t *table) checkCopyOrCSV(rec record, escaped []int) error {
	if !t.orCSV || len(rec.fields) != len(t.names) {
		return nil
	}
	for i, f := range rec.fields {
		_, typed := t.types[t.names[i]]
		_, quoted := enclosedInQuotes(strings.TrimRight(f.text, " "))
		var what string
		switch {
		case f.null, t.omit[t.names[i]] && !slices.Contains(t.key.columns(), t.names[i]):
			continue
		case slices.Contains(escaped, i):
			what = "a backslash"
		case quoted:
			what = "a quoted field"
		case f.text == "" && t.Null != "" && (!typed || t.types[t.names[i]] == Text):
			what = "an empty field"
		default:
			continue
		}
		return fmt.Errorf(`%s in column %.60q has different meanings in COPY text and CSV, and the file fits both: use --format copy, or --format csv --null '\N'`, what, t.names[i])
	}
	return nil
}

// lineEndings detects COPY text with both kinds of line ending. A carriage return at the end of a row could then be
// the last character of a value, because MySQL does not escape it. PostgreSQL refuses such a file too.
type lineEndings struct {
	// withCR is the first row that ends with a carriage return, and withoutCR the first line that ends with a line feed
	// alone. Each is 0 if there is none.
	withCR, withoutCR int
}

// check adds a record. isRow is false for the header and the lines above it, which have no values.
func (e *lineEndings) check(rec record, isRow bool) error {
	switch {
	case rec.blank(), rec.unterminated:
	case !rec.endsWithCR:
		e.withoutCR = cmp.Or(e.withoutCR, rec.line)
	case isRow:
		e.withCR = cmp.Or(e.withCR, rec.line)
	}
	if e.withCR == 0 || e.withoutCR == 0 {
		return nil
	}
	return fmt.Errorf(`the file mixes line endings: line %d ends with a carriage return, but line %d does not: convert it with dos2unix or, if the carriage return belongs to the value, write it as \r`, e.withCR, e.withoutCR)
}

// trial is the result of parsing the start of a tab-separated file in one dialect.
type trial struct {
	// faults counts invalid records, and those whose width differs from the first.
	faults  int
	hasNull bool
	// quotesMatter is set if the quotes look like CSV quoting: a quoted field contains a doubled quote, or all
	// values of the last record are quoted.
	quotesMatter bool
}

func tryDialect(head []byte, format Dialect) (t trial) {
	r := recordReader{in: bufio.NewReaderSize(bytes.NewReader(head), len(head)), dialect: format, separator: '\t', null: copyNull, detected: true}
	for width, allQuoted := 0, false; ; {
		rec, err := r.next()
		if err != nil {
			if t.quotesMatter = t.quotesMatter || allQuoted; err != io.EOF {
				t.faults++
			}
			return t
		}
		if rec.blank() {
			continue
		}
		if width == 0 {
			width = len(rec.fields)
		}
		if rec.err != nil || len(rec.fields) != width {
			t.faults++
		}
		allQuoted = rec.allQuoted()
		for _, f := range rec.fields {
			t.hasNull = t.hasNull || f.null
			t.quotesMatter = t.quotesMatter || f.quoted && strings.Contains(f.text, `"`)
		}
	}
}

// copiedJSON reads a single column of JSON that COPY wrote, as one value per line.
type copiedJSON struct {
	records recordReader
	rest    []byte
}

func (c *copiedJSON) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		rec, err := c.records.next()
		if err != nil {
			return 0, err
		}
		if len(rec.fields) > 1 {
			return 0, fmt.Errorf("expected one column of JSON, found %d: name them with --columns", len(rec.fields))
		}
		c.rest = append([]byte(strings.ReplaceAll(rec.fields[0].text, "\n", " ")), '\n')
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}
