package rowfile

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"trivet/cmd/trivet/internal/jsonobj"
)

// valueReader splits JSON into rows by matching brackets. Unlike json.Decoder, it counts lines, bounds the size of a row,
// and can continue after an invalid row.
//
// A row may span lines, as the output of PostgreSQL's json_agg does. An invalid row extends to the next line that starts
// with { and is indented no further than the row, so that its children are not taken for rows.
type valueReader struct {
	in   *bufio.Reader
	line int
	text []byte
	// document is a compact copy of text if that is known to be a valid object, and otherwise nil.
	document []byte
	members  []jsonobj.Member // the members of document
	splitter jsonobj.Splitter
	// tried is the number of the last line on which readLine was attempted.
	tried int
	// indent is the indentation of the last line that began outside a row. indented is set once that line's
	// first row has begun.
	indent   int
	indented bool

	// begun is set once the first row or array has been seen. arrays is set if the input started with an array,
	// whose elements are then the rows.
	begun, arrays bool
	// inArray is set between the brackets of such an array, and afterRow between an element and its comma.
	inArray, afterRow bool
}

var errLongRow = fmt.Errorf("the row exceeds %d MiB: if the rows are inside an object, extract them with jq", maxRowBytes>>20)

// next returns the unvalidated text of the next row and its first line, or io.EOF. The text is valid until the next call.
func (r *valueReader) next() (text []byte, line int, err error) {
	for {
		c, err := r.in.ReadByte()
		switch {
		case err == io.EOF && r.inArray:
			return nil, 0, fmt.Errorf("line %d: the array has no closing bracket: check whether the file is truncated", r.line)
		case err == io.EOF:
			return nil, 0, err
		case err != nil:
			return nil, 0, fmt.Errorf("line %d: %w", r.line, err)
		case c == '\n':
			r.line, r.indent, r.indented = r.line+1, 0, false
		case c == ' ', c == '\t', c == '\r':
			if !r.indented {
				r.indent++
			}
		case c == '[' && !r.inArray && (r.arrays || !r.begun):
			r.begun, r.arrays, r.inArray = true, true, true
		case c == ']' && r.inArray:
			r.inArray, r.afterRow = false, false
		case c == ',' && r.afterRow:
			r.afterRow = false
		case r.afterRow:
			return nil, 0, fmt.Errorf("line %d: invalid JSON: expected , or ] after an array element", r.line)
		default:
			_ = r.in.UnreadByte()
			line, r.indented = r.line, true
			if err := r.readRow(); err != nil {
				return nil, 0, fmt.Errorf("line %d: %w", line, err)
			}
			r.begun, r.afterRow = true, r.inArray
			return r.text, line, nil
		}
	}
}

// readRow reads the next row, valid or not, into r.text. It consumes at least one byte.
func (r *valueReader) readRow() error {
	r.text, r.document = r.text[:0], nil
	if r.arrays {
		_, err := r.readValue()
		return err
	}
	if !r.begun || !r.readLine() {
		if cut, err := r.readValue(); cut || err != nil {
			return err
		}
		if !json.Valid(r.text) {
			return r.readRest()
		}
	}
	if !r.endsRow() {
		return r.readRest()
	}
	return nil
}

// readLine is the fast path of readValue, for a buffered line that is one valid object.
func (r *valueReader) readLine() bool {
	buffered, _ := r.in.Peek(r.in.Buffered())
	if r.tried == r.line { // try each line only once, or many rows on one line would take quadratic time
		return false
	}
	r.tried = r.line
	line, _, complete := bytes.Cut(buffered, []byte("\n"))
	if !complete || line[0] != '{' {
		return false
	}
	if r.document, r.members = r.splitter.Split(line); r.document == nil {
		return false
	}
	r.text = append(r.text, line...)
	_, _ = r.in.Discard(len(line))
	return true
}

// readValue reads to the end of a value. cut reports that the value is incomplete, and the next line starts another row.
func (r *valueReader) readValue() (cut bool, err error) {
	depth, inString, escaped := 0, false, false
	var last byte // the last byte that is not whitespace
	for len(r.text) < maxRowBytes {
		c, err := r.in.ReadByte()
		if err == io.EOF {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if depth == 0 && len(r.text) > 0 && r.inArray && !inString && (c == ',' || c == ']') {
			return false, r.in.UnreadByte()
		}
		if c == '\n' {
			_ = r.in.UnreadByte()
			if depth == 0 || inString {
				return false, nil
			}
			if !r.arrays && r.isCutAfter(last) {
				return true, nil
			}
			_, _ = r.in.Discard(1)
			r.line++
		}
		if r.text = append(r.text, c); c > ' ' {
			last = c
		}
		switch {
		case escaped:
			escaped = false
		case inString:
			inString, escaped = c != '"', c == '\\'
		case c == '"':
			inString = true
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			if depth--; depth <= 0 {
				return false, nil
			}
		}
	}
	return false, errLongRow
}

// isCutAfter reports whether a row is truncated at the next byte, a line break inside brackets: that is,
// whether the following line cannot continue the row. last is the row's last byte that is not whitespace.
func (r *valueReader) isCutAfter(last byte) bool {
	at, first := r.peekText(1)
	switch {
	case at-1 > r.indent, strings.IndexByte("\x00\n,:]}\"", first) >= 0:
		return false
	case last != ':' && last != '[' && last != ',':
		return true
	case first != '{':
		return false
	}
	// The next line may be a nested object. It is a new row only if another object follows it without a comma.
	ahead, _ := r.in.Peek(max(r.in.Buffered(), r.in.Size()/2))
	line, rest, _ := bytes.Cut(ahead[min(at, len(ahead)):], []byte("\n"))
	rest = bytes.TrimSpace(rest)
	return len(rest) > 0 && rest[0] == '{' && json.Valid(line)
}

// endsRow reports whether a valid value is followed by the end of the input or by another row. If not, the row
// is invalid because one of its brackets closed too early.
func (r *valueReader) endsRow() bool {
	at, c := r.peekText(0)
	if c == ',' && r.indent == 0 { // accept the elements of an array whose enclosing brackets are missing
		if at, c = r.peekText(at + 1); c != '\n' && c != 0 {
			return false
		}
		_, _ = r.in.Discard(at)
		at = 0
	}
	if c != '\n' {
		return c == 0 || c == '{'
	}
	next, c := r.peekText(at + 1)
	return next-at-1 <= r.indent && c != '}' && c != ']' && c != ',' || c == '{' || c == '\n' || c == 0
}

// readRest adds the rest of an invalid row to r.text.
func (r *valueReader) readRest() error {
	for r.document = nil; len(r.text) < maxRowBytes; {
		next, err := r.in.Peek(1)
		if err != nil {
			return nil // the next read returns the error again
		}
		c := next[0]
		if c == '\n' {
			if at, first := r.peekText(1); first == 0 || first == '{' && at-1 <= r.indent {
				return nil
			}
			r.line++
		}
		r.text = append(r.text, c)
		_, _ = r.in.Discard(1)
	}
	return errLongRow
}

// peekText returns the offset and value of the first unread byte at or after from that is not a space, tab or
// carriage return. The byte is 0 if there is none before the end of the input or of the buffer.
func (r *valueReader) peekText(from int) (at int, c byte) {
	for at = from; ; at++ {
		ahead, _ := r.in.Peek(at + 1) // the next read returns the error again
		if len(ahead) <= at {
			return len(ahead), 0
		}
		if c = ahead[at]; c != ' ' && c != '\t' && c != '\r' {
			return at, c
		}
	}
}
