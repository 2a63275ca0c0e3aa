package units

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Size is a number of bytes. It implements pflag.Value.
type Size int64

// sizeUnits is in descending order, because String uses the first unit that divides the size.
var sizeUnits = []struct {
	name  string
	bytes int64
}{
	{"TiB", 1 << 40}, {"TB", 1e12},
	{"GiB", 1 << 30}, {"GB", 1e9},
	{"MiB", 1 << 20}, {"MB", 1e6},
	{"KiB", 1 << 10}, {"kB", 1e3},
	{"B", 1}, {"", 1},
}

var sizeSyntax = regexp.MustCompile(`^([0-9]+)\s*(?:([kmgt])i?|([kmgt]i?b|b))?$`)

// ParseSize parses an integer with an optional, case-insensitive unit. MB is 1000² bytes; MiB, Mi
// and M are 1024².
func ParseSize(text string) (Size, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if m == nil {
		return 0, errors.New("expected an integer with an optional unit (B, kB, MB, GB, TB, KiB, MiB, GiB, TiB), such as 256MiB")
	}
	unit, factor := m[3], int64(1)
	if m[2] != "" {
		unit = m[2] + "ib"
	}
	for _, u := range sizeUnits {
		if strings.EqualFold(unit, u.name) {
			factor = u.bytes
		}
	}
	n, err := strconv.ParseInt(m[1], 10, 64)
	if err != nil || n > math.MaxInt64/factor {
		return 0, fmt.Errorf("%s is too large", text)
	}
	return Size(n * factor), nil
}

// String returns the size in the largest unit that divides it.
func (s Size) String() string {
	for _, u := range sizeUnits {
		if s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	return "0"
}

// Set implements pflag.Value.
func (s *Size) Set(text string) (err error) {
	*s, err = ParseSize(text)
	return err
}

// Type returns the name of the value in the help.
func (s *Size) Type() string { return "size" }
