package rowfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// field is a CSV field.
type field struct {
	text   string
	quoted bool
	// null is set if the field is unquoted and equals recordReader.null, or is \N in the Copy dialect.
	null bool
}

// record is a CSV record.
type record struct {
	fields []field
	line   int
	// unterminated is set if the input ends without a line ending.
	unterminated bool
	// endsWithCR is set if the line ending begins with a carriage return.
	endsWithCR bool
	// err is a syntax error that does not affect later records.
	err error
}

func (r record) blank() bool {
	for _, f := range r.fields {
		if strings.TrimSpace(f.text) != "" {
			return false
		}
	}
	return r.err == nil
}

// allQuoted reports whether every field that is not null has quotes.
func (r record) allQuoted() bool {
	return !slices.ContainsFunc(r.fields, func(f field) bool { return !f.quoted && !f.null })
}

// recordReader parses CSV, TSV and Copy. It exists because encoding/csv does not tell "" from an empty field, which PostgreSQL uses
// for NULL. That package also rewrites line endings inside fields, and has no limit on the size of a record.
type recordReader struct {
	in        *bufio.Reader
	dialect   Dialect
	separator byte
	// null is the text for null, or "".
	null string
	// detected is set if the dialect was guessed. An escape that COPY never writes is then an error.
	detected bool
	// trim removes spaces around fields.
	trim bool
	// crIsData is set for Copy if the first line ends with a line feed alone. MySQL does not escape carriage returns.
	// One at the end of a line is never data; see lineEndings. The first line must fit in the buffer of in.
	crIsData bool
	// lines is the number of lines read completely.
	lines int
	// escaped lists the fields of the last record that had a backslash escape.
	escaped []int

	fields []field
	text   []byte
}

// maxFields bounds the memory used for a record. It is twice the column limit of a spreadsheet.
const maxFields = 1 << 15

var errAfterQuote = errors.New(`unexpected text after a closing quote: write a quote inside a field as ""`)

// next returns the next record, or io.EOF. Its fields are valid until the next call.
func (r *recordReader) next() (record, error) {
	if _, err := r.in.Peek(1); err != nil {
		return record{}, r.readError(err)
	}
	if r.dialect == Copy && r.lines == 0 {
		start, _ := r.in.Peek(r.in.Buffered())
		line, _, found := bytes.Cut(start, []byte("\n"))
		r.crIsData = found && !bytes.HasSuffix(line, []byte("\r"))
	}
	if r.dialect == Copy && r.atEndMarker() {
		return record{}, r.readEnd()
	}
	r.escaped = r.escaped[:0]
	rec := record{fields: r.fields[:0], line: r.lines + 1}
	for budget := maxRowBytes; len(rec.fields) < maxFields; {
		last, err := r.readField(&rec, &budget)
		if last || err != nil {
			r.fields = rec.fields
			return rec, err
		}
	}
	return rec, fmt.Errorf("line %d has more than %d fields", rec.line, maxFields)
}

// readField appends a field to rec, and reports whether the record has ended. A quote inside an unquoted field is literal.
func (r *recordReader) readField(rec *record, budget *int) (last bool, err error) {
	var quoted, open, escaped bool
	r.text = r.text[:0]
	for {
		if open || !quoted && !escaped && len(r.text) > 0 {
			*budget -= r.readOrdinary(open)
		}
		c, err := r.in.ReadByte()
		if *budget--; *budget < 0 {
			return true, fmt.Errorf("line %d: the row exceeds %d MiB: check for a missing closing quote%s", rec.line, maxRowBytes>>20, r.quoteAdvice())
		}
		switch {
		case err == io.EOF && open:
			return true, fmt.Errorf("line %d: a quoted field has no closing quote: check whether the file is truncated%s", rec.line, r.quoteAdvice())
		case err != nil && err != io.EOF:
			return true, r.readError(err)
		case open && c == '"' && !r.skip('"'):
			open = false
		case open:
			if c == '\n' || c == '\r' && !r.at('\n') {
				r.lines++
			}
			r.text = append(r.text, c)
		case escaped && err == nil:
			if escaped, r.text = false, append(r.text, c); c == '\n' {
				r.lines++
			}
		case err == io.EOF, c == r.separator, c == '\n', c == '\r' && (!r.crIsData || r.at('\n') || r.atEnd()):
			if rec.endsWithCR = c == '\r'; rec.endsWithCR {
				r.skip('\n')
			}
			if last = c != r.separator; last {
				r.lines++
			}
			rec.unterminated = err == io.EOF
			r.addField(rec, quoted)
			return last, nil
		case c == ' ' && (quoted || r.trim && len(r.text) == 0):
		case quoted:
			if rec.err == nil {
				rec.err = fmt.Errorf("%w%s", errAfterQuote, r.quoteAdvice())
			}
		case c == '"' && len(r.text) == 0 && r.dialect != TSV && r.dialect != Copy:
			quoted, open = true, true
		default:
			r.text, escaped = append(r.text, c), c == '\\' && r.dialect == Copy
		}
	}
}

// readOrdinary appends the buffered bytes that have no special meaning in the middle of a field, and returns their
// number. It only saves time: readField handles any byte that it leaves.
func (r *recordReader) readOrdinary(inQuotes bool) int {
	end := r.separator
	if inQuotes {
		end = '"'
	}
	b, _ := r.in.Peek(r.in.Buffered())
	n := 0
	for n < len(b) && b[n] != end && b[n] != '\n' && b[n] != '\r' && b[n] != '\\' {
		n++
	}
	r.text = append(r.text, b[:n]...)
	_, _ = r.in.Discard(n)
	return n
}

// quoteAdvice returns advice to append to an error about quotes. It is empty unless the separator is a tab,
// because only such files may have no quoting.
func (r *recordReader) quoteAdvice() string {
	if r.separator != '\t' {
		return ""
	}
	return ", or use --format tsv or --format copy if quotes are ordinary characters"
}

// addField appends r.text to rec.
func (r *recordReader) addField(rec *record, quoted bool) {
	text := r.text
	if r.trim && !quoted {
		text = bytes.TrimRight(text, " ")
	}
	f := field{quoted: quoted, null: !quoted && r.null != "" && string(text) == r.null || r.dialect == Copy && string(text) == copyNull}
	if r.dialect == Copy && !f.null {
		var usual bool
		if text, usual = unescape(text, r.separator); !usual && r.detected {
			rec.err = errNotCopy
		} else if len(text) != len(r.text) {
			r.escaped = append(r.escaped, len(rec.fields))
		}
	}
	f.text = string(text)
	rec.fields = append(rec.fields, f)
}

func (r *recordReader) atEndMarker() bool {
	next, _ := r.in.Peek(3) // the next read returns the error again
	return string(bytes.TrimRight(next, "\r\n")) == `\.`
}

// readEnd reads the end marker, and returns io.EOF if only white space follows.
func (r *recordReader) readEnd() error {
	_, _ = r.in.Discard(2)
	for {
		c, err := r.in.ReadByte()
		if err != nil {
			return r.readError(err)
		}
		if c > ' ' {
			return fmt.Errorf(`line %d: text follows the end marker \.: load one table at a time`, r.lines+1)
		}
	}
}

func (r *recordReader) readError(err error) error {
	if err == io.EOF {
		return err
	}
	return fmt.Errorf("line %d: %w", r.lines+1, err)
}

// at reports whether the next byte is c.
func (r *recordReader) at(c byte) bool {
	next, _ := r.in.Peek(1) // the next read returns the error again
	return len(next) == 1 && next[0] == c
}

// atEnd reports whether the input has ended.
func (r *recordReader) atEnd() bool {
	_, err := r.in.Peek(1)
	return err == io.EOF
}

// skip consumes the next byte if it is c.
func (r *recordReader) skip(c byte) bool {
	found := r.at(c)
	if found {
		_, _ = r.in.Discard(1)
	}
	return found
}
