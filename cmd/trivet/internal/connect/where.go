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
	"trivet/internal/jsondoc"
	"trivet/internal/units"
)

// WhereHelp describes the syntax of the flags that AddWhereFlags adds.
const WhereHelp = `--where 'FIELD OP JSON' selects documents, which must meet all conditions. OP is
==, !=, <, <=, >, >=, in, prefix or contains, or is_null or is_not_null without
JSON. A missing field matches only is_null. --where-time compares instants, and
a date alone means midnight UTC. Write a FIELD with a space as a JSON string.`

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

// conditionPattern splits a condition into its field, operator and operand. The field is one word or a JSON string. If it
// could absorb other words, no document would have it, and is_null would select all of them.
var conditionPattern = regexp.MustCompile(`(?s)^\s*("(?:[^"\\]|\\.)+"|[^\s"'=!<>]+)` +
	`(?:\s*(==|!=|<=|>=|<|>)\s*([^=!<>\s].*)?|\s+(in|prefix|contains)\s+(.*)|\s+(is_null|is_not_null)\s*)$`)

// sqlHabits explains the conditions that are invalid because they are written as in SQL.
var sqlHabits = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`(?i)\sand\s`), `instead of "and", repeat --where with one condition each`},
	{regexp.MustCompile(`<>`), "write != instead of <>"},
	{regexp.MustCompile(`(?i)\sin\s*\(`), `write the list as a JSON array, as in '/kind in ["a","b"]'`},
}

// addCondition parses the value of a flag. convert, unless nil, is applied to the decoded operand.
func addCondition(where client.Conditions, flag, text string, convert func(any) (any, error)) (client.Conditions, error) {
	field, op, operands, err := parseCondition(text)
	if err != nil {
		return where, cli.Failf(cli.ExitUsage, "--%s: %s: %s", flag, Printable(text), explain(text, err))
	}
	if err := cli.CheckDots(flag, field); err != nil {
		return where, err
	}
	if len(operands) > 0 && convert != nil {
		if operands[0], err = convert(operands[0]); err != nil {
			return where, cli.Failf(cli.ExitUsage, "--%s: %s: %v", flag, Printable(text), err)
		}
	}
	// jsonobj.Pointer would trim the spaces of a quoted field.
	return where.And("/"+strings.TrimPrefix(field, "/"), op, operands...), nil
}

// parseCondition returns at most one operand. The client refuses a missing one.
func parseCondition(text string) (field, op string, operands []any, _ error) {
	m := conditionPattern.FindStringSubmatch(text)
	if m == nil {
		return "", "", nil, errors.New("this is not FIELD OP JSON, where FIELD is one word or a JSON string, and OP is ==, !=, <, <=, >, >=, in, prefix, contains, or is_null or is_not_null without JSON")
	}
	field, op = m[1], m[2]+m[4]+m[6]
	if field[0] == '"' && json.Unmarshal([]byte(m[1]), &field) != nil {
		return "", "", nil, errors.New("the field is not a valid JSON string")
	}
	if m[3]+m[5] == "" {
		return field, op, nil, nil
	}
	operand, err := decodeOperand(m[3] + m[5])
	return field, op, []any{operand}, err
}

// explain returns the likely reason why a condition could not be parsed.
func explain(text string, err error) string {
	for _, habit := range sqlHabits {
		if habit.pattern.MatchString(text) {
			return habit.advice
		}
	}
	return err.Error()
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
