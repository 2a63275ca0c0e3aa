package rowfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/internal/jsondoc"
	"trivet/internal/units"
)

// mongoexport writes Extended JSON, in which an object with one member such as $date stands for a typed value.

// unwrap returns an ObjectId, number or date of Extended JSON as a JSON string or number. It returns any other
// value unchanged, including those that plain JSON cannot represent, such as NaN.
func unwrap(value []byte) []byte {
	if !bytes.HasPrefix(value, []byte(`{"$`)) {
		return value
	}
	members := jsonobj.Members(value)
	if len(members) != 1 {
		return value
	}
	switch name, inner := members[0].Name, members[0].Value; name {
	case "$oid":
		if inner[0] == '"' {
			return inner
		}
	case "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal":
		if number := []byte(jsonobj.Unquote(inner)); json.Valid(number) && isNumber(number) {
			return bytes.TrimSpace(number)
		}
	case "$date":
		if t, ok := mongoDate(unwrap(inner)); ok {
			return jsonobj.AppendString(nil, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return value
}

func isNumber(value []byte) bool { return value[0] == '-' || '0' <= value[0] && value[0] <= '9' }

// mongoDate parses the value of $date, which is a time as a string or a number of Unix milliseconds.
func mongoDate(value []byte) (time.Time, bool) {
	if value[0] == '"' {
		t, _, err := units.ParseTime(jsonobj.Unquote(value), units.TimeOptions{})
		return t, err == nil
	}
	ms, err := strconv.ParseInt(string(value), 10, 64)
	t := time.UnixMilli(ms).UTC()
	return t, err == nil && t.Year() >= 0 && t.Year() <= 9999
}

// appendUnwrapped appends a compact value of a valid document, with unwrap applied at every depth.
func appendUnwrapped(out, value []byte) []byte {
	switch value = unwrap(value); {
	case !bytes.Contains(value, []byte(`{"$`)), value[0] == '"':
		return append(out, value...)
	case value[0] == '[':
		out = append(out, '[')
		for element := range jsondoc.Elements(value) {
			out = append(appendUnwrapped(out, element), ',')
		}
		return append(out[:len(out)-1], ']')
	case bytes.HasPrefix(value, []byte(`{"$date":`)): // a date that unwrap could not convert stays as it is
		return append(out, value...)
	}
	out = append(out, '{')
	for _, m := range jsonobj.Members(value) {
		out = append(appendUnwrapped(append(jsonobj.AppendString(out, m.Name), ':'), m.Value), ',')
	}
	return append(out[:len(out)-1], '}')
}

// unwrapMembers applies appendUnwrapped to the members of a row.
func unwrapMembers(members []jsonobj.Member) error {
	for i, m := range members {
		if !bytes.Contains(m.Value, []byte(`{"$`)) {
			continue
		}
		if err := jsonobj.CheckDocument(m.Value); err != nil { // its depth limit bounds the recursion of appendUnwrapped
			return err
		}
		members[i].Value = appendUnwrapped(nil, m.Value)
	}
	return nil
}

// spellInJSON returns the name of a field after unwrapMembers, which turns _id.$oid into _id.
func (o *Options) spellInJSON(field string) string {
	if o.Dialect == MongoDB {
		return wrapperSuffix.ReplaceAllString(field, "")
	}
	return field
}

var wrapperSuffix = regexp.MustCompile(`[./]\$(oid|date|number[A-Za-z]+)$`)

// warnOfWrappers warns about MongoDB's $date and $number values, which are stored as objects without --format
// mongo.
func (c *converter) warnOfWrappers(members []jsonobj.Member, line int) {
	for _, m := range members {
		_, typed := c.types[m.Name]
		if !typed && !c.omit[m.Name] && (bytes.Contains(m.Value, []byte(`{"$date":`)) || bytes.Contains(m.Value, []byte(`{"$number`))) {
			c.warn(line, fmt.Sprintf("kept MongoDB's $date or $number in field %.60q as an object: use --format mongo to convert it", m.Name))
		}
	}
}
