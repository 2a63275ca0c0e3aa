package units

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// longUnits maps the units that time.ParseDuration lacks to their abbreviations.
var longUnits = map[string]string{
	"msec": "ms", "msecs": "ms", "millisecond": "ms", "milliseconds": "ms",
	"sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
	"d": "d", "day": "d", "days": "d", "w": "w", "week": "w", "weeks": "w",
	"y": "y", "yr": "y", "yrs": "y", "year": "y", "years": "y",
}

var (
	hoursPerUnit = map[string]float64{"d": 24, "w": 7 * 24, "y": 365 * 24}
	durationPart = regexp.MustCompile(`^([0-9]+\.?[0-9]*|\.[0-9]+)\s*([a-zµμ]+)\s*`)
	// capitalM matches the unit that other programs use for months.
	capitalM = regexp.MustCompile(`^\s*[0-9.]+\s*M\s*$`)

	errDuration = errors.New("expected a duration such as 200ms, 10s, 5m, 1h30m or 2d")
)

// maxDurationBytes bounds the work spent on untrusted input.
const maxDurationBytes = 256

// ParseDuration extends time.ParseDuration with days (24h), weeks, years (365d), spelled-out units,
// spaces and upper case, as in "1.5d" or "1 min 30 sec".
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if len(text) > maxDurationBytes {
		return 0, errDuration
	}
	if capitalM.MatchString(text) {
		return 0, errors.New("the unit M is ambiguous: use 1m for a minute or 30d for a month")
	}
	text = strings.ToLower(strings.TrimSpace(text))
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, fmt.Errorf("missing unit: use %[1]ss, %[1]sm or %[1]sh", text)
	}
	var standard strings.Builder
	rest, negative := strings.CutPrefix(text, "-")
	if negative {
		standard.WriteByte('-')
	}
	for rest != "" {
		part := durationPart.FindStringSubmatch(rest)
		if part == nil {
			return 0, errDuration
		}
		number, unit := part[1], cmp.Or(longUnits[part[2]], part[2])
		if hours := hoursPerUnit[unit]; hours > 0 {
			n, err := strconv.ParseFloat(number, 64)
			if err != nil {
				return 0, errDuration
			}
			// Without rounding, 0.7d would not be a whole number of milliseconds, as a TTL must be.
			number, unit = strconv.FormatFloat(math.Round(n*hours*float64(time.Hour/time.Microsecond)), 'f', -1, 64), "us"
		}
		standard.WriteString(number + unit)
		rest = rest[len(part[0]):]
	}
	d, err := time.ParseDuration(standard.String())
	if err != nil {
		return 0, errDuration
	}
	return d, nil
}
