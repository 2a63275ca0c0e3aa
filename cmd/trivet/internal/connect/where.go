package connect

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/internal/jsondoc"
	"trivet/internal/units"
)

// WhereHelp describes the syntax of the flags that AddWhereFlags adds.
const WhereHelp = `--where 'FIELD OP JSON' selects documents, which must meet all conditions. OP is
==, !=, <, <=, >, >=, in, prefix or contains, or is_null or is_not_null without
JSON. A missing field matches only is_null. --where-time compares instants, and
a date alone means midnight UTC.`

// WhereFlags holds the values of --where and --where-time.
type WhereFlags struct{ plain, timed []string }

// AddWhereFlags adds --where and --where-time to a command.
func AddWhereFlags(cmd *cobra.Command) *WhereFlags {
	f := &WhereFlags{}
	cmd.Flags().StringArrayVar(&f.plain, "where", nil, "select documents by a `condition`, such as '/status == \"paid\"' (repeatable)")
	cmd.Flags().StringArrayVar(&f.timed, "where-time", nil, "select documents by a `condition` on a time, such as '/due < \"2030-05-01\"' (repeatable)")
	cli.NotFromEnv(cmd, "where")
	cli.NotFromEnv(cmd, "where-time")
	return f
}

// Given reports whether there is a condition.
func (f *WhereFlags) Given() bool { return len(f.plain)+len(f.timed) > 0 }

// Conditions parses the flags.
func (f *WhereFlags) Conditions() (where client.Conditions, err error) {
	for _, text := range f.plain {
		if where, err = addCondition(where, "where", text, nil); err != nil {
			return where, err
		}
	}
	for _, text := range f.timed {
		if where, err = addCondition(where, "where-time", text, timeOperand); err != nil {
			return where, err
		}
	}
	return where, nil
}

var conditionPattern = regexp.MustCompile(`(?s)^(.+?)(?:\s*(==|!=|<=|>=|<|>)|\s+(in|prefix|contains|is_null|is_not_null)\b)\s*(.*)$`)

// expressionPattern finds the rest of an SQL expression in a field. No document has such a field, so is_null would
// select all of them.
var expressionPattern = regexp.MustCompile(`(?i)=|(^|\s)(and|or|not)(\s|$)`)

// addCondition parses the value of a flag. convert, unless nil, is applied to the decoded operand.
func addCondition(where client.Conditions, flag, text string, convert func(any) (any, error)) (client.Conditions, error) {
	m := conditionPattern.FindStringSubmatch(text)
	if m == nil {
		return where, cli.Failf(cli.ExitUsage, "--%s: %q is not FIELD OP JSON, where OP is ==, !=, <, <=, >, >=, in, prefix, contains, is_null or is_not_null", flag, text)
	}
	if expressionPattern.MatchString(m[1]) {
		return where, cli.Failf(cli.ExitUsage, `--%s: %q is not a field: give one condition in each flag, without "and", "or", "not" or "="`, flag, m[1])
	}
	if err := cli.CheckDots(flag, m[1]); err != nil {
		return where, err
	}
	field, op := jsonobj.Pointer(m[1]), m[2]+m[3]
	if m[4] == "" {
		return where.And(field, op), nil // the client knows which operators need an operand
	}
	operand, err := decodeOperand(m[4])
	if err == nil && convert != nil {
		operand, err = convert(operand)
	}
	if err != nil {
		return where, cli.Failf(cli.ExitUsage, "--%s: %s: %v", flag, Printable(text), err)
	}
	return where.And(field, op, operand), nil
}

func decodeOperand(text string) (operand any, _ error) {
	if !jsondoc.Valid([]byte(text)) {
		return nil, errors.New(`the operand is not JSON: put a string in double quotes, as in '/status == "paid"'`)
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // a float64 would round large IDs
	err := d.Decode(&operand)
	return operand, err
}

// timeOperand converts a string, or each string of a list, to a time.
func timeOperand(operand any) (_ any, err error) {
	switch v := operand.(type) {
	case string:
		t, _, err := units.ParseTime(v, units.TimeOptions{DateZone: time.UTC})
		if err != nil {
			return nil, fmt.Errorf(`%q: %w; write a time such as "2030-05-01T12:00:00Z"`, v, err)
		}
		return t, nil
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], err = timeOperand(v[i])
		}
		return v, err
	}
	return nil, errors.New(`the operand is not a time such as "2030-05-01T12:00:00Z"`)
}
