package rowfile

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
)

// Type is the type of a column.
type Type int

// Column types. An index reads Integer and Decimal as its decimal type, and Text, Boolean and Time as the types of the same name.
const (
	Text Type = iota
	Integer
	Decimal
	Boolean
	Time
	JSON
	// Date is like Time, except that a date alone, or midnight in any zone, is stored as midnight UTC of that
	// day.
	Date
)

// typeNames maps the accepted type names, including those of SQL, to types.
var typeNames = map[string]Type{
	"text": Text, "string": Text, "varchar": Text, "uuid": Text,
	"integer": Integer, "int": Integer, "bigint": Integer, "smallint": Integer,
	"decimal": Decimal, "number": Decimal, "numeric": Decimal, "float": Decimal,
	"boolean": Boolean, "bool": Boolean,
	"time": Time, "date": Date, "datetime": Time, "timestamp": Time, "timestamptz": Time,
	"json": JSON, "jsonb": JSON,
}

// ParseType returns the type with the given name.
func ParseType(name string) (Type, error) {
	t, ok := typeNames[strings.ToLower(strings.TrimSpace(name))]
	if !ok {
		return 0, fmt.Errorf("unknown type %q: use text, integer, decimal, boolean, time, date or json", name)
	}
	return t, nil
}

// booleans maps the accepted spellings, including those of localized spreadsheets, to values.
var booleans = map[string]bool{
	"true": true, "t": true, "yes": true, "y": true, "on": true, "1": true, "wahr": true, "vrai": true, "verdadero": true,
	"false": false, "f": false, "no": false, "n": false, "off": false, "0": false, "falsch": false, "faux": false, "falso": false,
}

// typed returns the value of m as JSON of type t. Blank text becomes null, except for Text.
func (c *converter) typed(t Type, m jsonobj.Member) ([]byte, error) {
	if t != JSON {
		m.Value = unwrap(m.Value)
	}
	isString, text := m.Value[0] == '"', jsonobj.Unquote(m.Value)
	switch {
	case !isString && (text == "null" || t == JSON):
		return m.Value, nil
	case t == Text:
		return jsonobj.AppendString(nil, text), nil
	}
	if text = strings.TrimSpace(text); text == "" {
		return null, nil
	}
	switch t {
	case Integer, Decimal:
		parser := c.numbers[m.Name]
		if !isString {
			parser = &numberParser{mark: '.'}
		}
		number, err := parser.parse(text, t == Integer)
		return []byte(number), err
	case Boolean:
		b, ok := booleans[strings.ToLower(text)]
		if !ok {
			return nil, errors.New("expected a boolean such as true, false, t, f, 1 or 0")
		}
		return fmt.Append(nil, b), nil
	case Time, Date:
		instant, err := c.parseTime(text, t)
		return append(instant.UTC().AppendFormat(append(make([]byte, 0, 32), '"'), time.RFC3339Nano), '"'), err
	}
	value, err := jsonobj.Compact([]byte(text))
	if err != nil && text[0] == '{' && !strings.Contains(text, `":`) {
		return nil, errors.New("expected JSON: export a PostgreSQL array with to_json or row_to_json")
	}
	if err != nil {
		return nil, fmt.Errorf("expected JSON: %w", err)
	}
	return value, nil
}
