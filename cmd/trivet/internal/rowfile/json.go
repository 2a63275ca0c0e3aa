package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/textfile"
)

// readJSON reads a sequence of objects, or of arrays of objects.
func readJSON(in *bufio.Reader, o *Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	c := newConverter(o, true, func(name string) string { return name }, warn)
	r := valueReader{in: in, line: 1}
	unseen := o.named()
	var (
		firstNames []string
		members    []jsonobj.Member
		escapes    escapeCheck
	)
	for {
		text, line, err := r.next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		var row Row
		document := r.document
		if escapes.add(text, line) {
			document = nil // convert normalizes the escapes in names
		}
		if document != nil {
			members = jsonobj.AppendMembers(members[:0], document)
		} else {
			members, err = splitObject(text)
		}
		if _, syntax := errors.AsType[*json.SyntaxError](err); syntax && !r.perLine {
			return fmt.Errorf("line %d: %w", line, err) // it is unknown where the next row starts
		}
		if err == nil {
			if firstNames == nil {
				firstNames = namesOf(members)
			}
			unseen = slices.DeleteFunc(unseen, func(name string) bool { return c.has(members, name) })
			row, err = c.convert(members, document, line)
		}
		row.Line, row.Err = line, err
		if err := visit(row); err != nil {
			return err
		}
	}
	if escapes.doubledAt != 0 && !escapes.single {
		warn(escapes.doubledAt, `every backslash in the file is doubled: if COPY or \copy wrote it, export it with psql -Atc instead`)
	}
	if len(unseen) > 0 && firstNames != nil {
		return fmt.Errorf("no row has the field %q: the first has %s", unseen[0], listNames(firstNames))
	}
	return nil
}

// escapeCheck detects JSON in the text format of PostgreSQL's COPY, which turns \n into \\n and is often still valid.
type escapeCheck struct {
	doubledAt int  // the first line with what looks like a doubled escape
	single    bool // some backslash rules that format out
}

// add reports whether text has a backslash.
func (e *escapeCheck) add(text []byte, line int) bool {
	if bytes.IndexByte(text, '\\') < 0 {
		return false
	}
	e.single = e.single || bytes.IndexByte(doubledEscape.ReplaceAll(text, nil), '\\') >= 0
	e.doubledAt = cmp.Or(e.doubledAt, line)
	return true
}

var doubledEscape = regexp.MustCompile(`\\\\(["/bfnrtu]|\\\\)`)

func splitObject(text []byte) ([]jsonobj.Member, error) {
	text, err := jsonobj.Compact(text)
	switch {
	case errors.Is(err, textfile.ErrNotUTF8):
		return nil, errNotUTF8
	case err != nil:
		return nil, fmt.Errorf("invalid JSON: %w", err)
	case text[0] != '{':
		return nil, fmt.Errorf("expected a JSON object, found %.40q", text)
	}
	return jsonobj.Members(text), nil
}

func namesOf(members []jsonobj.Member) []string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	return names
}

// valueReader splits JSON into rows by matching brackets. Unlike json.Decoder, it counts lines, bounds the size of a row,
// and can continue after an invalid line.
type valueReader struct {
	in   *bufio.Reader
	line int
	text []byte
	// document is a compact copy of text if that is known to be a valid object, and otherwise nil.
	document []byte
	// tried is the last line that readLine has examined.
	tried int

	// arrays reports whether the input started with an array, whose elements are then the rows.
	begun, arrays bool
	// inArray is set between the brackets of such an array, and afterRow between an element and its comma.
	inArray, afterRow bool
	// perLine is set for JSON Lines, in which a line ending also ends a row.
	perLine bool
}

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
			r.line++
		case c == ' ', c == '\t', c == '\r':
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
			line = r.line
			if err := r.readValue(); err != nil {
				return nil, 0, fmt.Errorf("line %d: %w", line, err)
			}
			if !r.begun {
				r.begun, r.perLine = true, r.line == line
			}
			r.afterRow = r.inArray
			return r.text, line, nil
		}
	}
}

// readLine is the fast path of readValue, for a buffered line that is one valid object.
func (r *valueReader) readLine() bool {
	buffered, _ := r.in.Peek(r.in.Buffered())
	if r.tried == r.line { // many rows in one line would take quadratic time
		return false
	}
	r.tried = r.line
	line, _, complete := bytes.Cut(buffered, []byte("\n"))
	if !complete || line[0] != '{' {
		return false
	}
	if r.document = jsonobj.Document(line); r.document == nil {
		return false
	}
	r.text = append(r.text, line...)
	_, _ = r.in.Discard(len(line))
	return true
}

// readValue reads at least one byte into r.text.
func (r *valueReader) readValue() error {
	r.text, r.document = r.text[:0], nil
	if r.perLine && r.readLine() {
		return nil
	}
	depth, inString, escaped := 0, false, false
	for len(r.text) < maxRowBytes {
		c, err := r.in.ReadByte()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		scalarEnds := depth == 0 && len(r.text) > 0 && (c == '\n' || r.inArray && !inString && (c == ',' || c == ']'))
		if scalarEnds || c == '\n' && (r.perLine || inString) {
			return r.in.UnreadByte()
		}
		r.text = append(r.text, c)
		switch {
		case escaped:
			escaped = false
		case inString:
			inString, escaped = c != '"', c == '\\'
		case c == '"':
			inString = true
		case c == '\n':
			r.line++
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			if depth--; depth <= 0 {
				return nil
			}
		}
	}
	return fmt.Errorf("the row exceeds %d MiB: if the rows are inside an object, extract them with jq", maxRowBytes>>20)
}
