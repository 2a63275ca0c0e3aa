package rowfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/cmd/trivet/internal/kvfile"
)

var null = []byte("null")

// converter builds a key and a document from the members of a row. Its column names are spelled as in the file.
type converter struct {
	*Options
	key       Template
	types     map[string]Type
	omit      map[string]bool
	ttlColumn string
	// numbers has a parser for each numeric column.
	numbers map[string]*numberParser
}

// newConverter returns a converter. spell maps a name in the options to the name in the file. pointIsDecimal reports
// whether the file's format implies that 1.234 is less than two.
func newConverter(o *Options, pointIsDecimal bool, spell func(string) string) *converter {
	c := &converter{Options: o, key: slices.Clone(o.Key), types: map[string]Type{}, omit: map[string]bool{}, numbers: map[string]*numberParser{}}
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
	if o.TTLColumn != "" {
		c.ttlColumn = spell(o.TTLColumn)
	}
	return c
}

// convert replaces the values of typed members, and returns the row.
func (c *converter) convert(members []jsonobj.Member) (row Row, err error) {
	size := 2
	for i, m := range members {
		if t, typed := c.types[m.Name]; typed {
			if members[i].Value, err = c.typed(t, m); err != nil {
				return Row{}, columnError(m.Name, m.Value, err)
			}
		}
		size += len(m.Name) + len(members[i].Value) + 4
	}
	if row.Key, err = c.key.expand(func(name string) (string, error) { return c.keyText(members, name) }); err != nil {
		return Row{}, err
	}
	if value := lookup(members, c.ttlColumn); c.ttlColumn != "" && !isEmpty(value) {
		if row.TTL, row.Expired, err = c.ttl(jsonobj.Unquote(value)); err != nil {
			return Row{}, columnError(c.ttlColumn, value, err)
		}
	}
	document := append(make([]byte, 0, size), '{')
	for _, m := range members {
		if c.omit[m.Name] {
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

func columnError(name string, value []byte, err error) error {
	text := jsonobj.Unquote(value)
	if text == `\N` || text == "NULL" {
		err = fmt.Errorf("use --null '%s' if it means null", text)
	}
	return fmt.Errorf("column %q: invalid value %.60q: %w", name, text, err)
}

// lookup returns the value of a member, or nil.
func lookup(members []jsonobj.Member, name string) []byte {
	if i := slices.IndexFunc(members, func(m jsonobj.Member) bool { return m.Name == name }); i >= 0 {
		return members[i].Value
	}
	return nil
}

func isEmpty(value []byte) bool {
	return value == nil || string(value) == "null" || strings.TrimSpace(jsonobj.Unquote(value)) == ""
}

// roundedID matches a long number after a spreadsheet has rounded it.
var roundedID = regexp.MustCompile(`^[0-9]([.,][0-9]+)?E\+[0-9]+$`)

var errRounded = errors.New("a spreadsheet may have rounded this number: format the column as text and export it again")

func (c *converter) keyText(members []jsonobj.Member, name string) (string, error) {
	value := lookup(members, name)
	switch {
	case value == nil:
		return "", fmt.Errorf("the key field %q is missing: the row has %s", name, listNames(namesOf(members)))
	case isEmpty(value):
		return "", fmt.Errorf("the key column %q is empty", name)
	case value[0] == '{' || value[0] == '[':
		return "", fmt.Errorf("the key field %q is an object or array", name)
	}
	text := jsonobj.Unquote(value)
	switch _, typed := c.types[name]; {
	case typed:
	case strings.Contains(text, "E+") && roundedID.MatchString(text):
		return "", columnError(name, value, errRounded)
	case strings.HasSuffix(text, ".0") && allDigits(text[:len(text)-2]): // how data frames write IDs that became floats
		return "", columnError(name, value, errors.New("give the column the type integer to drop .0 from the key, or text to keep it"))
	}
	return text, nil
}

// ttl interprets a TTL or an expiry time.
func (c *converter) ttl(text string) (ttl time.Duration, expired bool, err error) {
	if text = strings.TrimSpace(text); text == "infinity" {
		return 0, false, nil
	}
	expiry, err := c.parseTime(text)
	if errors.Is(err, errNotATime) {
		ttl, err = kvfile.ParseTTL(text)
		return ttl, false, err
	}
	if err != nil {
		return 0, false, err
	}
	if ttl = time.Until(expiry); ttl <= 0 {
		return 0, true, nil
	}
	ttl, err = kvfile.RoundTTL(max(ttl, kvfile.MinTTL))
	return ttl, false, err
}
