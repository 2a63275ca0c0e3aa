package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Size is a flag's value in bytes, such as "8GiB", "500kB" or "4096".
type Size int64

// sizeUnits begins with the largest unit, because String uses the first one that divides the size.
// As the standard says, kB is 1000 bytes and KiB is 1024.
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

// shortUnits are short names of binary units, as other programs use them.
var shortUnits = map[string]int64{"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}

var errSize = errors.New(`need a whole number of bytes, with B, kB, MB, GB, TB, KiB, MiB, GiB or TiB behind it or nothing, such as 256MiB`)

// parseSize parses a size as people write it: "1 GiB", "1gib" and "1g" are the same.
func parseSize(text string) (Size, error) {
	text = strings.TrimSpace(text)
	digits := strings.TrimRight(strings.ToLower(text), "btgmki \t")
	unit := strings.TrimSpace(text[len(digits):])
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n < 0 || digits[0] == '+' {
		if errors.Is(err, strconv.ErrRange) {
			return 0, fmt.Errorf("%s is too large", text)
		}
		return 0, errSize
	}
	bytes, known := shortUnits[strings.ToLower(unit)]
	for _, u := range sizeUnits {
		if strings.EqualFold(unit, u.name) {
			bytes, known = u.bytes, true
		}
	}
	switch {
	case !known:
		return 0, errSize
	case n > math.MaxInt64/bytes:
		return 0, fmt.Errorf("%s is too large", text)
	}
	return Size(n * bytes), nil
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
	*s, err = parseSize(text)
	return err
}

// Type returns the name of the value in the help.
func (s *Size) Type() string { return "size" }
