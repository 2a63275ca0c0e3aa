package rowfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// The limits of the decimals that a cluster compares and indexes.
const (
	maxDigits   = 38
	maxExponent = 308
)

var (
	errNotANumber      = errors.New("expected a number, without a unit or currency")
	errAmbiguousNumber = errors.New("the separator may mark decimals or thousands: use --decimal-mark point or --decimal-mark comma")

	// normalizeNumber maps variants of the minus sign, exponent and digit grouping to one form each. Spaces and
	// apostrophes are never decimal marks.
	normalizeNumber = strings.NewReplacer("\u2212", "-", "\u00a0", " ", "\u202f", " ", "\u2009", " ", "'", " ", "\u2019", " ", "E", "e")
	// groupedDigits matches digits with thousands separators, including Indian grouping, as in 12,34,567.
	groupedDigits = regexp.MustCompile(`^[1-9][0-9]{0,2}((( [0-9]{3})+)|((\.[0-9]{3})+)|((,[0-9]{3})+))$|^[1-9][0-9]?(,[0-9]{2})+,[0-9]{3}$`)
)

// numberParser converts the numbers of one column to JSON. It works on digits, so nothing is rounded.
type numberParser struct {
	// mark is the decimal mark, or 0 if it is inferred from each value.
	mark byte
	// pointIsDecimal makes the point in a value such as 1.234 a decimal mark, unless the column's type is
	// Integer.
	pointIsDecimal bool
	// inferred is the decimal mark that the column's earlier values used, or 0.
	inferred byte
}

func (p *numberParser) parse(text string, integer bool) (_ string, err error) {
	if !allDigits(text) {
		text = normalizeNumber.Replace(text)
	}
	text, negative := cutSign(text)
	text, exponentText, scientific := strings.Cut(text, "e")
	var exponent int64
	if scientific {
		if exponent, err = strconv.ParseInt(exponentText, 10, 16); err != nil {
			return "", errNotANumber
		}
	}
	mark := p.mark
	if mark == 0 {
		if mark, err = p.inferMark(text, scientific, integer); err != nil {
			return "", err
		}
	}
	whole, fraction, _ := strings.Cut(text, string(cmp.Or(mark, '.')))
	if !allDigits(whole) && groupedDigits.MatchString(whole) {
		whole = strings.Join(strings.FieldsFunc(whole, func(r rune) bool { return r < '0' }), "")
	}
	digits := strings.TrimLeft(whole+fraction, "0")
	magnitude := int(exponent) + len(digits) - len(fraction) - 1
	switch {
	case !allDigits(whole + fraction):
		return "", errNotANumber
	case integer && scientific:
		return "", errRounded
	case integer && strings.Trim(fraction, "0") != "":
		return "", errors.New("expected an integer")
	case len(strings.TrimRight(digits, "0")) > maxDigits, digits != "" && max(magnitude, -magnitude) > maxExponent:
		return "", fmt.Errorf("a number is limited to %d significant digits and an exponent of %d: use the type text", maxDigits, maxExponent)
	case p.inferred != 0 && mark != 0 && mark != p.inferred:
		return "", fmt.Errorf("earlier rows use %q as the decimal mark: use --decimal-mark point or --decimal-mark comma", p.inferred)
	}
	p.inferred = cmp.Or(p.inferred, mark)
	number := cmp.Or(strings.TrimLeft(whole, "0"), "0")
	if fraction != "" && !integer {
		number += "." + fraction
	}
	if scientific {
		number += "e" + strconv.FormatInt(exponent, 10)
	}
	if negative && digits != "" {
		number = "-" + number
	}
	return number, nil
}

// cutSign removes the sign of a number. Accounting formats write -5 as (5) or 5-.
func cutSign(text string) (unsigned string, negative bool) {
	if strings.HasPrefix(text, "(") && strings.HasSuffix(text, ")") {
		return text[1 : len(text)-1], true
	}
	if unsigned, negative = strings.CutPrefix(text, "-"); negative {
		return unsigned, true
	}
	if unsigned, negative = strings.CutSuffix(text, "-"); negative {
		return unsigned, true
	}
	return strings.TrimPrefix(text, "+"), false
}

// inferMark returns the decimal mark that an unsigned number implies, or 0 if it has neither point nor comma.
func (p *numberParser) inferMark(text string, scientific, integer bool) (byte, error) {
	last := strings.LastIndexAny(text, ".,")
	if last < 0 {
		return 0, nil
	}
	switch mark := text[last]; {
	case strings.IndexByte(text, mark) < last: // only a thousands separator can repeat, so the decimal mark is the other character
		return '.' + ',' - mark, nil
	case scientific, len(text)-last != 4, mark == '.' && p.pointIsDecimal && !integer, !groupedDigits.MatchString(text):
		return mark, nil
	}
	return 0, errAmbiguousNumber
}

func allDigits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}
