package rowfile

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/units"
)

var null = []byte("null")

// converter builds a key and a document from the members of a row. Its column names are spelled as in the file.
type converter struct {
	*Options
	key       Template
	types     map[string]Type
	omit      map[string]bool
	ttlColumn string
	// expiryColumn is the column with each row's expiry time; ExpiresColumn by default.
	expiryColumn string
	warn         kvfile.WarnFunc
	rowLine      int
	isJSON       bool // the file is JSON, not a table
	// numbers has a parser for each column with a declared type. Only Integer and Decimal columns use theirs.
	numbers  map[string]*numberParser
	floatIDs floatIDCheck
}

// newConverter returns a converter. spell maps a name in the options to the name in the file. pointIsDecimal
// says whether the file's format implies that the point in 1.234 is a decimal mark, not a thousands separator.
func newConverter(o *Options, pointIsDecimal bool, spell func(string) string, warn kvfile.WarnFunc) *converter {
	c := &converter{Options: o, warn: warn, expiryColumn: ExpiresColumn, key: slices.Clone(o.Key), types: map[string]Type{}, omit: map[string]bool{}, numbers: map[string]*numberParser{}}
	for i, s := range c.key {
		if s.column != "" {
			c.key[i].column = spell(s.column)
		}
	}
	for name, t := range o.Types {
		c.types[spell(name)] = t
		c.numbers[spell(name)] = &numberParser{mark: o.DecimalMark, pointIsDecimal: pointIsDecimal}
	}
	for _, name := range o.Omit {
		c.omit[spell(name)] = true
	}
	if c.ttlColumn = o.TTLColumn; o.TTLColumn != "" && o.TTLColumn != TTLColumn {
		c.ttlColumn = spell(o.TTLColumn)
	}
	if o.ExpiryColumn != "" {
		c.expiryColumn = spell(o.ExpiryColumn)
	}
	return c
}

// convert builds a Row from the members of a JSON object. It converts, in place, the values whose column has a
// declared type. source, if not nil, is the object's valid JSON text, which the Row may retain.
func (c *converter) convert(members []jsonobj.Member, source []byte, line int) (row Row, err error) {
	c.rowLine = line
	size := 2
	for i, m := range members {
		if source != nil && c.omits(m.Name) {
			source = nil
		}
		if t, typed := c.types[m.Name]; typed {
			source = nil
			if members[i].Value, err = c.typed(t, m); err != nil {
				return Row{}, columnError(m.Name, m.Value, err)
			}
		}
		size += len(m.Name) + len(members[i].Value) + 4
	}
	if row.Key, err = c.key.expand(func(name string) (string, error) { return c.keyText(members, name) }); err != nil {
		return Row{}, err
	}
	if err := c.setExpiry(&row, members); err != nil {
		return Row{}, err
	}
	if !c.omit[EvictableColumn] {
		row.Evictable, _ = evictableMark(members)
	}
	if value := jsonobj.Lookup(members, ValueColumn); value != nil && string(value) != "null" {
		source = []byte(jsonobj.Unquote(value))
		// A program that quotes every field of an export turns the absent value of a document into an empty string.
		if isEmpty(value) && slices.ContainsFunc(members, func(m jsonobj.Member) bool { return !c.omits(m.Name) && !isEmpty(m.Value) }) {
			return Row{}, errors.New("a blank " + ValueColumn + " would replace the other columns: if the row is a document, leave that field empty and unquoted; otherwise --omit them")
		}
	}
	if value := jsonobj.Lookup(members, Value64Column); !isEmpty(value) && !c.isField(members, Value64Column) {
		if source, err = decodeBase64(Value64Column, value); err != nil {
			return Row{}, err
		}
	}
	if source != nil {
		row.Value = source
		return row, nil
	}
	document := append(make([]byte, 0, size), '{')
	for _, m := range members {
		if c.omit[m.Name] || isReserved(m.Name) && !c.isField(members, m.Name) {
			continue
		}
		if len(document) > 1 {
			document = append(document, ',')
		}
		document = append(append(jsonobj.AppendString(document, m.Name), ':'), m.Value...)
	}
	row.Value = append(document, '}')
	return row, jsonobj.CheckDocument(row.Value)
}

// evictableMark returns the value of EvictableColumn. ok is false if that is neither empty nor a boolean.
func evictableMark(members []jsonobj.Member) (evictable, ok bool) {
	value := jsonobj.Lookup(members, EvictableColumn)
	if isEmpty(value) {
		return false, true
	}
	evictable, ok = booleans[strings.ToLower(strings.TrimSpace(jsonobj.Unquote(value)))]
	return evictable, ok
}

// isField reports whether a reserved name is a field of the row's document. Exports up to release 0.8 can have fields
// named like Key64Column and Value64Column. Later ones use the first only in place of KeyColumn, and the second only
// for a value that is not text, in a row without fields. Exports up to release 0.10 can have a field named like
// EvictableColumn.
func (c *converter) isField(members []jsonobj.Member, name string) bool {
	if name == EvictableColumn {
		_, isMark := evictableMark(members)
		return !isMark
	}
	if name != Key64Column && name != Value64Column || isEmpty(scalar(members, KeyColumn)) {
		return false
	}
	value := jsonobj.Lookup(members, name)
	if isEmpty(value) { // a table has the column in all rows if one row needs it
		return c.isJSON && string(value) != "null"
	}
	if name == Key64Column {
		return true
	}
	decoded, err := decodeBase64(name, value)
	return err != nil || isText(decoded) || slices.ContainsFunc(members, func(m jsonobj.Member) bool {
		return (m.Name == Key64Column || !c.omits(m.Name)) && !isEmpty(m.Value)
	})
}

// setExpiry sets the TTL or the expiry time of a row. An exported row with a TTL has both columns. Unless the
// options name the TTL column, such a row gets the expiry time, so that it does not outlive the original key. It keeps
// the TTL too, if that has a mark of its kind.
func (c *converter) setExpiry(row *Row, members []jsonobj.Member) (err error) {
	ttlColumn, running := c.ttlColumn, false
	if ttlColumn == TTLColumn || isEmpty(scalar(members, ttlColumn)) {
		if value := scalar(members, c.expiryColumn); !isEmpty(value) {
			if row.ExpiresAt, err = c.expiry(jsonobj.Unquote(value)); err != nil {
				return columnError(c.expiryColumn, value, err)
			}
			row.Expired = !row.ExpiresAt.IsZero() && time.Until(row.ExpiresAt) <= 0
		}
		if row.Expired || c.ExpiryColumn != "" {
			return nil
		}
		running, ttlColumn = !row.ExpiresAt.IsZero() && ttlColumn != TTLColumn, TTLColumn
	}
	if value := scalar(members, ttlColumn); !isEmpty(value) {
		text, kind := kvfile.CutKind(jsonobj.Unquote(value))
		switch {
		case !running:
			row.ExpiresAt = time.Time{}
		case kind == kvfile.Unmarked:
			c.warn(c.rowLine, "set a fixed expiry time, which touch cannot renew: use --ttl-column "+TTLColumn+" to restart the TTL instead")
			return nil
		case kind == kvfile.Pausing:
			c.warn(c.rowLine, "shortened a TTL that pauses to the time left, and touch renews only that much: use --ttl-column "+TTLColumn+" to restart it in full")
		}
		if err := c.setTTL(row, text); err != nil {
			return columnError(ttlColumn, value, err)
		}
		row.RealTime = row.TTL > 0 && (kind == kvfile.RealTime || kind == kvfile.Unmarked && ttlColumn != TTLColumn)
	}
	return nil
}

// addPointers lets a JSON Pointer such as /age name a top-level field that is typed or omitted.
func (c *converter) addPointers() {
	for _, field := range c.named() {
		field = c.spellInJSON(field)
		name := jsonobj.TopLevel(field)
		if t, typed := c.types[field]; typed {
			c.types[name], c.numbers[name] = t, c.numbers[field]
		}
		if c.omit[field] {
			c.omit[name] = true
		}
	}
}

func (c *converter) omits(name string) bool { return isReserved(name) || c.omit[name] }

// has reports whether a row has a field that the options name. Only top-level fields can be typed or omitted.
func (c *converter) has(members []jsonobj.Member, name string) bool {
	if _, typed := c.types[name]; typed || c.omit[name] {
		return jsonobj.Lookup(members, name) != nil || jsonobj.Lookup(members, jsonobj.TopLevel(name)) != nil
	}
	return jsonobj.Find(members, name) != nil
}

func columnError(name string, value []byte, err error) error {
	text := jsonobj.Unquote(value)
	if text == `\N` || text == "NULL" {
		err = fmt.Errorf("use --null '%s' if it means null", text)
	}
	return fmt.Errorf("column %q: invalid value %.60q: %w", name, text, err)
}

func decodeBase64(column string, value []byte) ([]byte, error) {
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(jsonobj.Unquote(value)))
	if err != nil {
		return nil, columnError(column, value, errors.New("expected base64"))
	}
	return decoded, nil
}

// scalar returns the value of a field that is used in the key or for expiry, or nil.
func scalar(members []jsonobj.Member, field string) []byte {
	if field == "" {
		return nil
	}
	return unwrap(jsonobj.Find(members, field))
}

func isEmpty(value []byte) bool {
	return value == nil || string(value) == "null" || strings.TrimSpace(jsonobj.Unquote(value)) == ""
}

// roundedID matches a long number after a spreadsheet has rounded it.
var roundedID = regexp.MustCompile(`^[0-9]([.,][0-9]+)?E\+[0-9]+$`)

var errRounded = errors.New("a spreadsheet may have rounded this number: format the column as text and export it again")

func (c *converter) keyText(members []jsonobj.Member, name string) (string, error) {
	value := scalar(members, name)
	if name == KeyColumn && isEmpty(value) {
		if encoded := jsonobj.Lookup(members, Key64Column); !isEmpty(encoded) {
			key, err := decodeBase64(Key64Column, encoded)
			return string(key), err
		}
	}
	switch {
	case value == nil:
		return "", fmt.Errorf("the key field %q is missing: the row has %s", name, listNames(namesOf(members)))
	case isEmpty(value):
		return "", fmt.Errorf("the key column %q is empty", name)
	case value[0] == '{' || value[0] == '[':
		return "", fmt.Errorf("the key field %q is an object or array: name a field inside an object, as in {%[1]s/id}", name)
	}
	text := jsonobj.Unquote(value)
	switch _, typed := c.types[name]; {
	case typed, name == KeyColumn && c.isJSON:
	case strings.Contains(text, "E+") && roundedID.MatchString(text):
		return "", columnError(name, value, errRounded)
	case name != KeyColumn:
		c.floatIDs.add(name, text, c.rowLine)
	}
	return text, nil
}

// setTTL interprets a TTL, or the time at which it ends.
func (c *converter) setTTL(row *Row, text string) error {
	if text = strings.TrimSpace(text); text == "infinity" {
		return nil
	}
	end, err := c.parseTime(text, Time)
	if errors.Is(err, units.ErrNotATime) {
		if row.TTL, err = kvfile.ParseTTL(text); err != nil && unixTime.MatchString(text) {
			err = fmt.Errorf("%w: use --expiry-column for a Unix time", err)
		}
		return err
	}
	if err != nil {
		return err
	}
	left := time.Until(end)
	if row.Expired = left <= 0; !row.Expired {
		row.TTLEnd = end
		row.TTL, err = kvfile.RoundTTL(left)
	}
	return err
}

// unixTime matches a time since September 2001 in seconds or milliseconds. A smaller number is more likely a TTL.
var unixTime = regexp.MustCompile(`^(?:([1-9][0-9]{9})(?:\.([0-9]+))?|([1-9][0-9]{12})(?:\.0+)?)$`)

// expiry interprets an expiry time. It returns the zero time for a row that never expires.
func (c *converter) expiry(text string) (time.Time, error) {
	if text = strings.TrimSpace(text); text == "infinity" || text == "-1" {
		return time.Time{}, nil
	}
	if m := unixTime.FindStringSubmatch(text); m != nil {
		ms, err := strconv.ParseInt(cmp.Or(m[3], m[1]+(m[2] + "000")[:3]), 10, 64)
		return time.UnixMilli(ms), err
	}
	t, err := c.parseTime(text, Time)
	if errors.Is(err, units.ErrNotATime) {
		err = errors.New("expected a time such as 2026-01-02 15:04:05+00, or Unix seconds or milliseconds: use --ttl-column for a duration")
	}
	return t, err
}
