package cli

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// People type values such as "10 s", "1 GiB" and " Replica". They are accepted if they can mean
// only one thing. Flags with free text are not changed, because their spaces may be intended.

// typedByType normalizes the values of flags, by the name of their type. Other types than these and string are only trimmed.
var typedByType = map[string]func(string) (string, error){
	"duration": typedDuration, "bool": typedBool, "int": typedInt, "uint64": typedUint, "stringSlice": onePerLine, "stringArray": typedElement,
}

// NormalizeFlags makes the flags of a command and its subcommands accept such values.
func NormalizeFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if plain := typedByType[f.Value.Type()]; plain != nil {
			f.Value = typedValue{f.Value, plain}
		} else if f.Value.Type() != "string" {
			f.Value = typedValue{f.Value, func(text string) (string, error) { return strings.TrimSpace(text), nil }}
		}
		if f.DefValue == "0" || f.DefValue == "0s" || f.DefValue == "[]" {
			f.DefValue = "" // the help would otherwise show a zero default, because it no longer recognizes the type
		}
	})
	for _, sub := range cmd.Commands() {
		NormalizeFlags(sub)
	}
}

// NeedValues makes flags refuse an empty value, which is what a script gives if its variable is not set. It is for
// flags whose absence means something that the user would not want by mistake, such as no encryption.
func NeedValues(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		f := cmd.Flags().Lookup(name)
		f.Value = typedValue{f.Value, func(text string) (string, error) {
			if strings.TrimSpace(text) == "" {
				return "", errors.New("it is empty: is a variable not set?")
			}
			return text, nil
		}}
	}
}

// onePerLine lets a list be spread over several lines, as is common in the environment of a unit or
// a container.
func onePerLine(text string) (string, error) {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), ","), nil
}

// typedElement trims one value of a repeated flag. Spaces must not become "", which as a token's prefix means everything.
func typedElement(text string) (string, error) {
	plain := strings.TrimSpace(text)
	if plain == "" && text != "" {
		return "", errors.New("it is only spaces")
	}
	return plain, nil
}

// typedBool converts values such as "Yes" and "off" to those of strconv.ParseBool.
func typedBool(text string) (string, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "on":
		return "true", nil
	case "false", "f", "0", "no", "off":
		return "false", nil
	}
	return "", errors.New("need true or false")
}

var leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([0-9])`)

// notOctal keeps a number such as 050 from being read as octal.
func notOctal(text string) string {
	return leadingZeros.ReplaceAllString(strings.TrimSpace(text), "$1$2")
}

func typedInt(text string) (string, error) {
	text = notOctal(text)
	if _, err := strconv.ParseInt(text, 0, 64); err != nil {
		return "", errors.New("need a whole number of up to 18 digits")
	}
	return text, nil
}

func typedUint(text string) (string, error) {
	text = notOctal(text)
	if _, err := strconv.ParseUint(text, 0, 64); err != nil {
		return "", errors.New("need a whole number of up to 19 digits, without a sign")
	}
	return text, nil
}

// typedValue is a flag's value that is normalized before it is parsed.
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

// IsBoolFlag keeps boolean flags working without a value, which then means true.
func (v typedValue) IsBoolFlag() bool {
	b, ok := v.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// longUnits are the units that time.ParseDuration does not know.
var longUnits = map[string]string{
	"msec": "ms", "msecs": "ms", "millisecond": "ms", "milliseconds": "ms",
	"sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
	"d": "d", "day": "d", "days": "d", "w": "w", "week": "w", "weeks": "w",
	"y": "y", "yr": "y", "yrs": "y", "year": "y", "years": "y",
}

var durationPart = regexp.MustCompile(`([0-9]*\.?[0-9]+)\s*([a-zµμ]+)\s*`)

// capitalM matches a unit that other programs use for months.
var capitalM = regexp.MustCompile(`^\s*[0-9.]+\s*M\s*$`)

// typedDuration converts values such as "1 min 30 sec" or "2d" to the format of time.ParseDuration.
func typedDuration(text string) (string, error) {
	if capitalM.MatchString(text) {
		return "", errors.New("need 1m for a minute, 30d for a month: M may be either")
	}
	text = strings.ToLower(strings.TrimSpace(text))
	if _, err := time.ParseDuration(text); err == nil {
		return text, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return "", fmt.Errorf("%s what? Say %ss, %sm or %sh", text, text, text, text)
	}
	sign, rest := "", text
	if after, ok := strings.CutPrefix(text, "-"); ok {
		sign, rest = "-", after
	}
	plain := ""
	for rest != "" {
		part := durationPart.FindStringSubmatchIndex(rest)
		if part == nil || part[0] != 0 {
			return "", errDuration
		}
		number, unit := rest[part[2]:part[3]], rest[part[4]:part[5]]
		if known, ok := longUnits[unit]; ok {
			unit = known
		}
		hours := map[string]float64{"d": 24, "w": 7 * 24, "y": 365 * 24}[unit]
		if hours > 0 {
			n, err := strconv.ParseFloat(number, 64)
			if err != nil || n*hours > math.MaxInt32 {
				return "", errDuration
			}
			// Rounding is necessary: 0.7 days would not be a whole number of milliseconds, and a
			// ttl must be one.
			number, unit = strconv.FormatFloat(math.Round(n*hours*float64(time.Hour/time.Microsecond)), 'f', -1, 64), "us"
		}
		plain += number + unit
		rest = rest[part[1]:]
	}
	if _, err := time.ParseDuration(plain); err != nil {
		return "", errDuration
	}
	return sign + plain, nil
}

// ParseTyped parses a duration as people type it.
func ParseTyped(text string) (time.Duration, error) {
	plain, err := typedDuration(text)
	if err != nil {
		return 0, err
	}
	return time.ParseDuration(plain)
}

var errDuration = fmt.Errorf("need a time with its unit, such as 200ms, 10s, 5m, 1h30m or 2d")
