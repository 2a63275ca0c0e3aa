package cli

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/internal/units"
)

// This file accepts informal but unambiguous flag values, such as "10 s", "1 GiB" and " Replica". String flags
// are left unchanged, because their whitespace may be intended.

// typedByType maps a pflag type name to the function that normalizes its values. Values of unlisted types other
// than string are only trimmed.
var typedByType = map[string]func(string) (string, error){
	"duration": typedDuration, "bool": typedBool, "int": typedInt, "int64": typedInt, "uint64": typedUint, "stringSlice": onePerLine, "stringArray": typedElement,
}

// NormalizeFlags makes the flags of a command and its subcommands accept informally written values.
func NormalizeFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch plain := typedByType[f.Value.Type()]; {
		case f.Value.Type() == "string", f.Annotations[whitespaceAnnotation] != nil:
		case plain != nil:
			f.Value = typedValue{f.Value, plain}
		default:
			f.Value = typedValue{f.Value, func(text string) (string, error) { return strings.TrimSpace(text), nil }}
		}
		if f.DefValue == "0" || f.DefValue == "0s" || f.DefValue == "[]" {
			f.DefValue = "" // pflag does not recognize the zero value of a wrapped type, and would print it in the help
		}
	})
	for _, sub := range cmd.Commands() {
		NormalizeFlags(sub)
	}
}

const whitespaceAnnotation = "keep-whitespace"

// KeepWhitespace leaves the values of a repeatable flag unchanged, like that of a string flag.
func KeepWhitespace(cmd *cobra.Command, flag string) {
	_ = cmd.Flags().SetAnnotation(flag, whitespaceAnnotation, []string{}) // fails only if there is no such flag
}

// NeedValues makes flags reject an empty value, which usually comes from an unset variable. Use it
// where omitting the flag is dangerous, for example because that disables encryption.
func NeedValues(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		f.Value = typedValue{f.Value, func(text string) (string, error) {
			if strings.TrimSpace(text) == "" {
				return "", errors.New("the value is empty: check for an unset variable")
			}
			return text, nil
		}}
	}
}

// onePerLine accepts newlines as list separators, which are common in systemd and container settings.
func onePerLine(text string) (string, error) {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), ","), nil
}

// typedElement trims one value of a repeated flag. It rejects a nonempty value that is all whitespace: trimming
// would turn it into an empty value, which may have another meaning.
func typedElement(text string) (string, error) {
	plain := strings.TrimSpace(text)
	if plain == "" && text != "" {
		return "", errors.New("the value contains only whitespace")
	}
	return plain, nil
}

// typedBool normalizes spellings such as "Yes" and "off" to "true" or "false".
func typedBool(text string) (string, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "on":
		return "true", nil
	case "false", "f", "0", "no", "off":
		return "false", nil
	}
	return "", errors.New("must be true or false")
}

var leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([0-9])`)

// trimLeadingZeros strips leading zeros, so that 050 is not parsed as octal.
func trimLeadingZeros(text string) string {
	return leadingZeros.ReplaceAllString(strings.TrimSpace(text), "$1$2")
}

func typedInt(text string) (string, error) {
	text = trimLeadingZeros(text)
	if _, err := strconv.ParseInt(text, 0, 64); err != nil {
		return "", errors.New("must be an integer of up to 18 digits")
	}
	return text, nil
}

func typedUint(text string) (string, error) {
	text = trimLeadingZeros(text)
	if _, err := strconv.ParseUint(text, 0, 64); err != nil {
		return "", errors.New("must be an unsigned integer of up to 19 digits")
	}
	return text, nil
}

// typedValue wraps a flag's value, and normalizes its input before parsing.
type typedValue struct {
	pflag.Value
	plain func(string) (string, error)
}

// Set implements pflag.Value.
func (v typedValue) Set(text string) error {
	plain, err := v.plain(text)
	if err != nil {
		return err
	}
	return v.Value.Set(plain)
}

// IsBoolFlag forwards the wrapped value's optional method, by which pflag recognizes boolean flags.
func (v typedValue) IsBoolFlag() bool {
	b, ok := v.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// typedDuration converts a duration to the syntax of time.ParseDuration.
func typedDuration(text string) (string, error) {
	d, err := units.ParseDuration(text)
	return d.String(), err
}
