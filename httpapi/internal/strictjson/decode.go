package strictjson

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"trivet/internal/trivetpb"
)

// Decoder reads one JSON document of a known shape. Unlike encoding/json, it rejects unknown and duplicate
// fields, non-integer numbers, invalid UTF-8, unpaired surrogates and trailing data. Nothing is skipped, so the
// shape bounds the nesting depth.
//
// Text returns a copy. The results of Raw and Value may alias the input.
type Decoder struct {
	Data []byte
	Pos  int
	// NotNull names the fields, at any depth, for which null is an error instead of an omission.
	NotNull []string
}

// Error describes a decoding error, with its field path and byte offset.
type Error struct {
	path []string
	data []byte
	Pos  int
	Text string
	// Refused, if not nil, is returned by Problem in place of a decoding error. Callers set it when a document
	// has too many operations or elements.
	Refused *trivetpb.Problem
}

func (e *Error) Error() string { return e.Text }

// In prepends an enclosing field or index to the error's path.
func (e *Error) In(step string) *Error {
	if e != nil {
		e.path = append(e.path, step)
	}
	return e
}

// Elements yields the field and the index of each array element that encloses the error, from the innermost outward.
func (e *Error) Elements(yield func(field string, index int) bool) {
	for i := 1; i < len(e.path); i++ {
		index, err := strconv.Atoi(strings.Trim(e.path[i-1], "[]"))
		if err == nil && !yield(e.path[i], index) {
			return
		}
	}
}

// Problem formats the error for the client, as in "ops[3].delta: …". Only a document that is not valid JSON gets an
// offset: in any other, the path is exact, and a library may have written the text.
func (e *Error) Problem() *trivetpb.Problem {
	if e.Refused != nil {
		return e.Refused
	}
	var where strings.Builder
	for _, step := range slices.Backward(e.path) {
		if where.Len() > 0 && step[0] != '[' {
			where.WriteByte('.')
		}
		where.WriteString(step)
	}
	if where.Len() == 0 {
		where.WriteString("the document")
	}
	detail := where.String() + ": " + e.Text
	if !jsontext.Value(e.data).IsValid() {
		detail += fmt.Sprintf(" (byte %d)", e.Pos)
	}
	return &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: detail}
}

func (d *Decoder) Fail(format string, args ...any) *Error {
	return &Error{data: d.Data, Pos: d.Pos, Text: fmt.Sprintf(format, args...)}
}

// SkipSpace skips white space and returns the next byte, or 0 at the end.
func (d *Decoder) SkipSpace() byte {
	for ; d.Pos < len(d.Data); d.Pos++ {
		switch ch := d.Data[d.Pos]; ch {
		case ' ', '\t', '\r', '\n':
		default:
			return ch
		}
	}
	return 0
}

// expect consumes ch, after any white space.
func (d *Decoder) expect(ch byte, what string) *Error {
	if d.SkipSpace() != ch {
		return d.unexpected(what)
	}
	d.Pos++
	return nil
}

func (d *Decoder) unexpected(what string) *Error {
	switch {
	case d.Pos >= len(d.Data):
		return d.Fail("expected %s, found the end", what)
	case d.Pos == 0 && marked(d.Data):
		return d.Fail("expected %s, found a byte order mark: save the document as UTF-8 without one", what)
	case (d.Data[d.Pos] == '}' || d.Data[d.Pos] == ']') && bytes.HasSuffix(bytes.TrimRight(d.Data[:d.Pos], " \t\r\n"), []byte(",")):
		return d.Fail("expected %s after the comma", what)
	}
	return d.Fail("expected %s", what)
}

// marked reports whether b begins with a UTF-8 or UTF-16 byte order mark.
func marked(b []byte) bool {
	return slices.ContainsFunc([]string{"\xEF\xBB\xBF", "\xFF\xFE", "\xFE\xFF"}, func(mark string) bool { return bytes.HasPrefix(b, []byte(mark)) })
}

// End checks that only white space remains.
func (d *Decoder) End() *Error {
	if d.SkipSpace(); d.Pos < len(d.Data) {
		return d.Fail("unexpected data after the document")
	}
	return nil
}

// FieldSet is a set of fields, identified by their indexes in the list of names passed to Object.
type FieldSet uint64

func Fields(places ...int) FieldSet {
	var s FieldSet
	for _, p := range places {
		s |= 1 << p
	}
	return s
}

func (s FieldSet) Has(place int) bool { return s&(1<<place) != 0 }

// First returns the name of the first field in the set.
func (s FieldSet) First(form []string) string {
	return form[bits.TrailingZeros64(uint64(s))]
}

// Object reads an object with the fields listed in form, calls read with the index of each, and
// returns the set that was present. A field that is null is absent, except for DocumentField and NotNull.
func (d *Decoder) Object(form []string, read func(place int) *Error) (FieldSet, *Error) {
	var seen, named FieldSet
	if err := d.expect('{', "an object"); err != nil {
		return seen, err
	}
	if d.SkipSpace() == '}' {
		d.Pos++
		return seen, nil
	}
	for {
		at := d.Pos
		raw, err := d.Raw()
		if err != nil {
			return seen, err
		}
		place := indexOf(form, raw)
		if place < 0 {
			d.Pos = at
			return seen, d.Fail("unknown field %s", Shown(string(raw)))
		}
		name := form[place]
		if named.Has(place) {
			d.Pos = at
			return seen, d.Fail("field %s is given more than once", name)
		}
		named |= 1 << place
		if err := d.expect(':', "a colon"); err != nil {
			return seen, err.In(name)
		}
		if name == DocumentField || !d.null() {
			seen |= 1 << place
			if err := read(place); err != nil {
				return seen, err.In(name)
			}
		} else if slices.Contains(d.NotNull, name) {
			return seen, d.Fail("is null: give it a value, or omit the field").In(name)
		}
		switch d.SkipSpace() {
		case ',':
			d.Pos++
		case '}':
			d.Pos++
			return seen, nil
		default:
			return seen, d.unexpected("a comma or the end of the object")
		}
	}
}

// DocumentField is the name of fields that hold an arbitrary JSON document. For them, null is a value rather
// than an absent field.
const DocumentField = "json"

// null reads null, if that comes next.
func (d *Decoder) null() bool {
	if d.SkipSpace() != 'n' || !bytes.HasPrefix(d.Data[d.Pos:], []byte("null")) {
		return false
	}
	d.Pos += len("null")
	return true
}

func indexOf(form []string, name []byte) int {
	for i, f := range form {
		if f == string(name) {
			return i
		}
	}
	return -1
}

// Array reads an array, and calls read to consume each element.
func (d *Decoder) Array(read func() *Error) *Error {
	if err := d.expect('[', "an array"); err != nil {
		return err
	}
	if d.SkipSpace() == ']' {
		d.Pos++
		return nil
	}
	for n := 0; ; n++ {
		if err := read(); err != nil {
			return err.In("[" + strconv.Itoa(n) + "]")
		}
		switch d.SkipSpace() {
		case ',':
			d.Pos++
		case ']':
			d.Pos++
			return nil
		default:
			return d.unexpected("a comma or the end of the array")
		}
	}
}

// Bool reads true or false.
func (d *Decoder) Bool() (bool, *Error) {
	d.SkipSpace()
	for _, v := range []bool{true, false} {
		word := strconv.FormatBool(v)
		if strings.HasPrefix(string(d.Data[d.Pos:min(d.Pos+len(word), len(d.Data))]), word) {
			d.Pos += len(word)
			return v, nil
		}
	}
	return false, d.unexpected("true or false")
}

// Uint reads an integer from 0 to most.
func (d *Decoder) Uint(most uint64) (uint64, *Error) {
	text, err := d.number()
	if err != nil {
		return 0, err
	}
	n, parseErr := strconv.ParseUint(text, 10, 64)
	if parseErr != nil || text[0] == '0' && len(text) > 1 || n > most {
		d.Pos -= len(text)
		return 0, d.Fail("must be an integer from 0 to %d", most)
	}
	return n, nil
}

// Int64 reads a signed 64-bit integer.
func (d *Decoder) Int64() (int64, *Error) {
	text, err := d.number()
	if err != nil {
		return 0, err
	}
	digits := strings.TrimPrefix(text, "-")
	n, parseErr := strconv.ParseInt(text, 10, 64)
	if parseErr != nil || (digits[0] == '0' && len(digits) > 1) {
		d.Pos -= len(text)
		return 0, d.Fail("must be a signed 64-bit integer")
	}
	return n, nil
}

// number consumes a numeric literal without validating it.
func (d *Decoder) number() (string, *Error) {
	ch := d.SkipSpace()
	if ch != '-' && (ch < '0' || ch > '9') {
		return "", d.unexpected("an integer")
	}
	from := d.Pos
	for d.Pos < len(d.Data) && strings.IndexByte("+-0123456789.eE", d.Data[d.Pos]) >= 0 {
		d.Pos++
	}
	text := string(d.Data[from:d.Pos])
	if text == "-" {
		d.Pos = from
		return "", d.unexpected("an integer")
	}
	return text, nil
}

// Text reads a string.
func (d *Decoder) Text() (string, *Error) {
	raw, err := d.Raw()
	return string(raw), err
}

// Raw reads a string and returns its unescaped content. If the string has no escapes, the result aliases the
// document and has no spare capacity. The result is nil only on error.
func (d *Decoder) Raw() ([]byte, *Error) {
	if err := d.expect('"', "a string"); err != nil {
		return nil, err
	}
	from := d.Pos
	for text := TextOf(d.Data); d.Pos+8 <= len(text) && plain(eight(text, d.Pos)); {
		d.Pos += 8
	}
	for d.Pos < len(d.Data) {
		switch ch := d.Data[d.Pos]; {
		case ch == '"':
			raw := d.Data[from:d.Pos:d.Pos]
			if !utf8.Valid(raw) {
				d.Pos = from
				return nil, d.Fail("the string is not valid UTF-8")
			}
			d.Pos++
			return raw, nil
		case ch == '\\':
			return d.escaped(from)
		case ch < ' ':
			return nil, d.Fail("a control character in a string must be escaped")
		default:
			d.Pos++
		}
	}
	return nil, d.unexpected("the end of the string")
}

// escaped continues Raw at the first escape of the string that began at the given offset.
func (d *Decoder) escaped(from int) ([]byte, *Error) {
	out := append(make([]byte, 0, d.Pos-from+32), d.Data[from:d.Pos]...)
	for d.Pos < len(d.Data) {
		switch ch := d.Data[d.Pos]; {
		case ch == '"':
			if !utf8.Valid(out) {
				d.Pos = from
				return nil, d.Fail("the string is not valid UTF-8")
			}
			d.Pos++
			return out, nil
		case ch == '\\':
			r, err := d.escape()
			if err != nil {
				return nil, err
			}
			out = utf8.AppendRune(out, r)
		case ch < ' ':
			return nil, d.Fail("a control character in a string must be escaped")
		default:
			out = append(out, ch)
			d.Pos++
		}
	}
	return nil, d.unexpected("the end of the string")
}

// escape reads one escape sequence, or a surrogate pair.
func (d *Decoder) escape() (rune, *Error) {
	if d.Pos+1 >= len(d.Data) {
		d.Pos = len(d.Data)
		return 0, d.unexpected("the rest of an escape")
	}
	if d.Data[d.Pos+1] != 'u' {
		i := strings.IndexByte(`"\/bfnrt`, d.Data[d.Pos+1])
		if i < 0 {
			return 0, d.Fail("unknown escape")
		}
		d.Pos += 2
		return rune("\"\\/\b\f\n\r\t"[i]), nil
	}
	high, ok := d.unit(d.Pos)
	if !ok {
		return 0, d.Fail("malformed \\u escape")
	}
	if high < 0xd800 || high > 0xdfff {
		d.Pos += 6
		return high, nil
	}
	low, ok := d.unit(d.Pos + 6)
	if high > 0xdbff || !ok || low < 0xdc00 || low > 0xdfff {
		return 0, d.Fail("unpaired surrogate; send binary data as base64")
	}
	d.Pos += 12
	return (high-0xd800)<<10 | (low - 0xdc00) + 0x10000, nil
}

// unit parses the \uXXXX escape at the given offset.
func (d *Decoder) unit(at int) (rune, bool) {
	if at+6 > len(d.Data) || d.Data[at] != '\\' || d.Data[at+1] != 'u' {
		return 0, false
	}
	var r rune
	for _, ch := range d.Data[at+2 : at+6] {
		switch {
		case ch >= '0' && ch <= '9':
			r = r<<4 | rune(ch-'0')
		case ch >= 'a' && ch <= 'f':
			r = r<<4 | rune(ch-'a'+10)
		case ch >= 'A' && ch <= 'F':
			r = r<<4 | rune(ch-'A'+10)
		default:
			return 0, false
		}
	}
	return r, true
}

// Shown quotes client input for an error message, truncating it if it is long.
func Shown(text string) string {
	const most = 64
	if len(text) > most {
		return strconv.Quote(text[:most]) + "…"
	}
	return strconv.Quote(text)
}

// Value reads a value of any type, and returns its text, which aliases the document. It checks only
// strings and where the value ends, so the caller must validate the result.
func (d *Decoder) Value() ([]byte, *Error) {
	d.SkipSpace()
	from := d.Pos
	for depth := 0; ; {
		switch d.SkipSpace() {
		case '{', '[':
			depth++
			d.Pos++
		case '"':
			if _, err := d.Raw(); err != nil {
				return nil, err
			}
		case '}', ']':
			depth--
			fallthrough
		case ',', ':':
			if d.Pos == from {
				return nil, d.unexpected("a value")
			}
			d.Pos++
		default:
			start := d.Pos
			for d.Pos < len(d.Data) && isLiteralByte(d.Data[d.Pos]) {
				d.Pos++
			}
			if d.Pos == start {
				return nil, d.unexpected("a value")
			}
		}
		if depth == 0 {
			return d.Data[from:d.Pos:d.Pos], nil
		}
	}
}

// isLiteralByte reports whether a number, true, false or null may contain ch.
func isLiteralByte(ch byte) bool {
	return 'a' <= ch && ch <= 'z' || '0' <= ch && ch <= '9' || ch == '-' || ch == '+' || ch == '.' || ch == 'E'
}
