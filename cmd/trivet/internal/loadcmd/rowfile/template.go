package rowfile

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Template builds a key from the columns of a row.
type Template []segment

// segment is literal text, or a column if column is set.
type segment struct {
	text, column string
	width        int // pad with zeros to this many digits
}

var (
	templateToken = regexp.MustCompile(`\{\{|\}\}|\{[^{}]*\}|[^{}]+|[{}]`)
	paddedColumn  = regexp.MustCompile(`^(.+):0([1-9][0-9]?)$`)
)

// ParseTemplate parses a template such as "users/{id}". {id:08} pads a number with zeros, and {{ and }} are literal braces.
func ParseTemplate(text string) (Template, error) {
	var t Template
	for _, token := range templateToken.FindAllString(text, -1) {
		switch {
		case token == "{{", token == "}}":
			t = append(t, segment{text: token[:1]})
		case token == "{", token == "}":
			return nil, fmt.Errorf("unmatched %s: write %[1]s%[1]s for a literal brace", token)
		case token[0] == '{':
			s := segment{column: strings.TrimSpace(token[1 : len(token)-1])}
			if m := paddedColumn.FindStringSubmatch(s.column); m != nil {
				s.column = m[1]
				s.width, _ = strconv.Atoi(m[2])
			}
			if s.column == "" {
				return nil, errors.New("empty braces: name a column, as in users/{id}")
			}
			t = append(t, s)
		default:
			t = append(t, segment{text: token})
		}
	}
	if len(t.columns()) == 0 {
		return nil, errors.New("the template names no column: put one in braces, as in 'users/{id}'")
	}
	return t, nil
}

// Prefix returns the text before the first column, with which all keys begin.
func (t Template) Prefix() (prefix string) {
	for i := 0; t[i].column == ""; i++ {
		prefix += t[i].text
	}
	return prefix
}

// Matcher returns a function that reports whether a key fits the template, with any text for its columns.
func (t Template) Matcher() func(key []byte) bool {
	pattern := `(?s)^`
	for _, s := range t {
		if pattern += regexp.QuoteMeta(strings.ToValidUTF8(s.text, "\uFFFD")); s.column != "" {
			pattern += `.*`
		}
	}
	return regexp.MustCompile(pattern + `$`).Match
}

// Depth counts each kind of separator in a key: slashes, colons if the template has one, and the byte with which
// the prefix ends.
type Depth [3]int

// Max returns the greater count of each kind.
func (d Depth) Max(other Depth) Depth {
	return Depth{max(d[0], other[0]), max(d[1], other[1]), max(d[2], other[2])}
}

// Depth returns the depth of a key. It is zero if the template is only a column, which then holds whole keys.
func (t Template) Depth(key []byte) (d Depth) {
	if len(t) > 1 {
		d[0] = bytes.Count(key, []byte("/"))
	}
	if slices.ContainsFunc(t, func(s segment) bool { return strings.Contains(s.text, ":") }) {
		d[1] = bytes.Count(key, []byte(":"))
	}
	if prefix := t.Prefix(); prefix != "" {
		d[2] = bytes.Count(key, []byte{prefix[len(prefix)-1]})
	}
	return d
}

func (t Template) columns() (names []string) {
	for _, s := range t {
		if s.column != "" {
			names = append(names, s.column)
		}
	}
	return names
}

// expand builds a key. lookup returns the text of a column.
func (t Template) expand(lookup func(column string) (string, error)) ([]byte, error) {
	key := make([]byte, 0, 128) // a constant capacity keeps the buffer on the stack
	for _, s := range t {
		if s.column == "" {
			key = append(key, s.text...)
			continue
		}
		text, err := lookup(s.column)
		if err != nil {
			return nil, err
		}
		if s.width > 0 {
			if !allDigits(text) || len(text) > s.width {
				return nil, fmt.Errorf("key column %q: %.60q is not an unsigned number of up to %d digits", s.column, text, s.width)
			}
			key = append(key, strings.Repeat("0", s.width-len(text))...)
		}
		key = append(key, text...)
	}
	return bytes.Clone(key), nil
}
