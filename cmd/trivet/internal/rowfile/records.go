package rowfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// field is a CSV field.
type field struct {
	text   string
	quoted bool
}

// record is a CSV record.
type record struct {
	fields []field
	line   int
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

// recordReader parses CSV. It exists because encoding/csv does not tell "" from an empty field, which PostgreSQL uses
// for NULL. That package also rewrites line endings inside fields, and has no limit on the size of a record.
type recordReader struct {
	in        *bufio.Reader
	separator byte
	// trim removes spaces around fields.
	trim bool
	// lines is the number of line endings read.
	lines int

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
	var quoted, open bool
	r.text = r.text[:0]
	for {
		c, err := r.in.ReadByte()
		if *budget--; *budget < 0 {
			return true, fmt.Errorf("line %d: the row exceeds %d MiB: check for a missing closing quote", rec.line, maxRowBytes>>20)
		}
		switch {
		case err == io.EOF && open:
			return true, fmt.Errorf("line %d: a quoted field has no closing quote: check whether the file is truncated", rec.line)
		case err != nil && err != io.EOF:
			return true, r.readError(err)
		case open && c == '"' && !r.skip('"'):
			open = false
		case open:
			if c == '\n' || c == '\r' && !r.at('\n') {
				r.lines++
			}
			r.text = append(r.text, c)
		case err == io.EOF, c == r.separator, c == '\n', c == '\r':
			if c == '\r' {
				r.skip('\n')
			}
			if last = c != r.separator; last {
				r.lines++
			}
			f := field{string(r.text), quoted}
			if r.trim && !quoted {
				f.text = strings.TrimRight(f.text, " ")
			}
			rec.fields = append(rec.fields, f)
			return last, nil
		case c == ' ' && (quoted || r.trim && len(r.text) == 0):
		case quoted:
			rec.err = errAfterQuote
		case c == '"' && len(r.text) == 0:
			quoted, open = true, true
		default:
			r.text = append(r.text, c)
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

// skip consumes the next byte if it is c.
func (r *recordReader) skip(c byte) bool {
	found := r.at(c)
	if found {
		_, _ = r.in.Discard(1)
	}
	return found
}
