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
	"strings"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/textfile"
)

// readJSON reads a sequence of objects, or of arrays of objects.
func readJSON(in *bufio.Reader, o *Options, visit func(Row) error, warn kvfile.WarnFunc) error {
	c := newConverter(o, true, o.spellInJSON, warn)
	c.isJSON = true
	c.addPointers()
	r := valueReader{in: in, line: 1}
	unseen := o.named()
	var (
		firstNames []string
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
		document, members := r.document, r.members
		if escapes.add(text, line) {
			document = nil // rebuild the document in convert, which normalizes the escapes in names
		}
		if document == nil {
			members, err = splitObject(text)
		}
		if _, syntax := errors.AsType[*json.SyntaxError](err); syntax && o.Dialect != Copy && isCopied(text) {
			return fmt.Errorf("line %d: the JSON has the doubled backslashes of COPY: use --format copy", line)
		} else if syntax && r.arrays {
			return fmt.Errorf("line %d: %w", line, err) // fatal in an array, because it is unknown where the next row starts
		}
		if err == nil && o.Dialect == MongoDB {
			document, err = nil, unwrapMembers(members)
		} else if err == nil && o.Dialect != PlainJSON && bytes.IndexByte(text, '$') >= 0 && bytes.Contains(text, []byte(`"$`)) { // IndexByte is a cheap pre-check for Contains
			c.warnOfWrappers(members, line)
		}
		if err == nil {
			if firstNames == nil {
				firstNames = namesOf(members)
			}
			unseen = slices.DeleteFunc(unseen, func(name string) bool { return c.has(members, o.spellInJSON(name)) })
			row, err = c.convert(members, document, line)
		}
		if row.Line = line; err != nil {
			row.Err = withLastLine(err, line, line+bytes.Count(bytes.TrimSpace(text), []byte("\n")))
		}
		if err := visit(row); err != nil {
			return err
		}
	}
	if escapes.doubledAt != 0 && !escapes.single && o.Dialect == Detected && !slices.Contains(firstNames, KeyColumn) {
		return fmt.Errorf(`line %d: every backslash in the file is doubled: use --format copy if COPY or \copy wrote it, and otherwise --format json`, escapes.doubledAt)
	}
	// An optional field may be missing from all rows of one day's file. Only its type is harmless to misspell.
	unseen = slices.DeleteFunc(unseen, func(name string) bool {
		_, typed := o.Types[name]
		optional := typed && o.Dialect != Detected && firstNames != nil && !slices.Contains(o.Omit, name) && name != o.TTLColumn && name != o.ExpiryColumn
		if optional {
			warn(1, fmt.Sprintf("no row has the field %q of --type", name))
		}
		return optional
	})
	if len(unseen) > 0 && firstNames != nil {
		var limit string
		if strings.ContainsAny(jsonobj.TopLevel(unseen[0]), "./") {
			limit = "; --type and --omit take only top-level fields"
		}
		return fmt.Errorf("no row has the field %q: the first has %s%s", unseen[0], listNames(firstNames), limit)
	}
	return c.floatIDs.err()
}

func describeJSON(head []byte, dialect Dialect) string {
	text := "JSON objects"
	if bytes.TrimSpace(head)[0] == '[' {
		text = "a JSON array"
	}
	return text + map[Dialect]string{Copy: " in PostgreSQL COPY text", MongoDB: " with MongoDB's types"}[dialect]
}

// isCopied reports whether text, which is invalid JSON, becomes valid once the escapes of COPY are decoded.
func isCopied(text []byte) bool {
	text, usual := unescape(text, '\t')
	return usual && json.Valid(text)
}

// escapeCheck detects JSON that was written in the text format of PostgreSQL's COPY. That format doubles
// backslashes, as in \\n for \n, and the result is often still valid JSON.
type escapeCheck struct {
	doubledAt int  // the line of the first row with a backslash, or 0
	single    bool // a backslash is not part of a doubled escape, which rules out COPY text
}

// add records the backslashes in a row's text, and reports whether there are any.
func (e *escapeCheck) add(text []byte, line int) bool {
	if bytes.IndexByte(text, '\\') < 0 {
		return false
	}
	e.single = e.single || bytes.IndexByte(doubledEscape.ReplaceAll(text, nil), '\\') >= 0 || windowsPath.Match(text)
	e.doubledAt = cmp.Or(e.doubledAt, line)
	return true
}

// windowsPath matches the start of a string such as C:\temp, which has four backslashes in COPY text.
var windowsPath = regexp.MustCompile(`"[A-Z]:\\\\[a-z]`)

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
