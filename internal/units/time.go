package units

import (
	"cmp"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// DateOrder is the order of day and month in a date that ends with the year.
type DateOrder int

const (
	// InferOrder reads a numeric date with dots as day first, and accepts other dates only if they have one
	// possible meaning.
	InferOrder DateOrder = iota
	// DayFirst reads 01/02/2026 as 1 February.
	DayFirst
	// MonthFirst reads 01/02/2026 as 2 January.
	MonthFirst
)

// The errors of ParseTime that a caller can add advice to.
var (
	ErrNotATime  = errors.New("expected a time such as 2026-01-02 15:04:05+00, or a date with a four-digit year")
	ErrDateOrder = errors.New("the order of day and month is ambiguous")
	ErrNoZone    = errors.New("the time has no UTC offset")
)

var errNoSuchTime = errors.New("no such date or time")

// TimeOptions resolve what the text of a time may leave ambiguous.
type TimeOptions struct {
	Order DateOrder
	// Zone is the zone of times without an offset. If it is nil, they are errors.
	Zone *time.Location
	// DateZone is the zone in which a date alone means midnight. It defaults to Zone.
	DateZone *time.Location
	// KeepDay reads midnight in any zone as midnight UTC.
	KeepDay bool
}

var (
	datePrefix = regexp.MustCompile(`^([0-9]{1,4}|[A-Za-z]{3,9})([-/. ]) ?([0-9]{1,2}|[A-Za-z]{3,9})(?:[-/. ]|, ) ?([0-9]{1,4})`)
	// The groups are hour, minute, second, fraction, AM or PM, zone, and the sign, hours, minutes and seconds of its offset.
	timeSuffix = regexp.MustCompile(`^(?i)(?:T|,? +)([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]+))?)?[ \x{202f}]?([AP]M)? ?` +
		`(Z|UTC|GMT|([-+])([01][0-9]|2[0-4])(?::?([0-5][0-9]))?(?::([0-5][0-9]))?(?: UTC)?)?$`)
	// namedOffset matches an offset such as GMT+4 or UTC-03:30. The groups are its sign, hours and minutes.
	namedOffset = regexp.MustCompile(`(?i)(?:GMT|UTC)([-+])([0-9]{1,2})(?::?([0-9]{2}))?$`)
)

// ParseTime parses a time or a date as programs, databases and spreadsheets write it. If the time occurs twice
// because daylight saving time ends, t is the earlier one, and twice is set.
func ParseTime(text string, o TimeOptions) (t time.Time, twice bool, err error) {
	text = strings.TrimSpace(text)
	layout := time.RFC3339
	if strings.Contains(text, " ") {
		layout = postgresLayout
	}
	if t, err := time.Parse(layout, text); err == nil && !o.KeepDay && hasFourDigitYear(t) {
		return t, false, nil
	}
	return parseAnyTime(text, o)
}

// postgresLayout is how PostgreSQL writes a timestamptz whose offset is whole hours.
const postgresLayout = "2006-01-02 15:04:05-07"

// parseAnyTime accepts many more forms than time.Parse, but is much slower.
func parseAnyTime(text string, o TimeOptions) (t time.Time, twice bool, err error) {
	date := datePrefix.FindStringSubmatch(text)
	if date == nil {
		return time.Time{}, false, ErrNotATime
	}
	year, month, day, err := o.Order.parseDate(date[1], date[3], date[4], date[2])
	if err != nil {
		return time.Time{}, false, err
	}
	clock := make([]string, timeSuffix.NumSubexp()+1)
	if rest := text[len(date[0]):]; rest != "" {
		if clock = matchClock(rest); clock == nil {
			return time.Time{}, false, ErrNotATime
		}
	}
	hour, minute, second, nanos := atoi(clock[1]), atoi(clock[2]), atoi(clock[3]), atoi((clock[4] + "000000000")[:9])
	if clock[5] != "" && hour <= 12 {
		if hour %= 12; strings.EqualFold(clock[5], "PM") {
			hour += 12
		}
	}
	zone := o.Zone
	switch {
	case o.KeepDay && hour+minute+second+nanos == 0:
		zone = time.UTC
	case clock[6] != "":
		zone = fixedZone(clock[7:])
	case clock[0] == "":
		if zone = cmp.Or(o.DateZone, o.Zone); zone != nil && time.Date(year, time.Month(month), day, 0, 0, 0, 0, zone).Hour() != 0 {
			hour = 1 // daylight saving time skips midnight on this date
		}
	}
	if zone == nil {
		return time.Time{}, false, ErrNoZone
	}
	t = time.Date(year, time.Month(month), day, hour, minute, second, nanos, zone)
	// Reject times that time.Date has normalized, such as 30 February or a time that daylight saving time
	// skips.
	wall := [...]int{year, month, day, hour, minute, second}
	if wallClock(t) != wall || !hasFourDigitYear(t) {
		return time.Time{}, false, errNoSuchTime
	}
	if earlier := t.Add(-time.Hour); wallClock(earlier) == wall {
		t = earlier
	}
	return t, wallClock(t.Add(time.Hour)) == wall, nil
}

// matchClock returns the groups of timeSuffix, or nil. It also accepts a namedOffset.
func matchClock(text string) []string {
	if clock := timeSuffix.FindStringSubmatch(text); clock != nil {
		return clock
	}
	m := namedOffset.FindStringSubmatch(text)
	if m == nil {
		return nil
	}
	hours := strings.Repeat("0", 2-len(m[2])) + m[2]
	return timeSuffix.FindStringSubmatch(strings.TrimSuffix(text, m[0]) + m[1] + hours + m[3])
}

func hasFourDigitYear(t time.Time) bool { return t.UTC().Year() >= 0 && t.UTC().Year() <= 9999 }

func wallClock(t time.Time) [6]int {
	return [...]int{t.Year(), int(t.Month()), t.Day(), t.Hour(), t.Minute(), t.Second()}
}

// parseDate interprets the three parts of a date. It does not check their ranges.
func (order DateOrder) parseDate(a, b, c, separator string) (year, month, day int, err error) {
	switch {
	case len(a) == 4 && isNumeral(a) && len(c) <= 2:
		return atoi(a), monthOf(b), atoi(c), nil
	case len(c) != 4:
		return 0, 0, 0, ErrNotATime
	}
	var dayFirst bool
	switch {
	case !isNumeral(a) || !isNumeral(b):
		dayFirst = isNumeral(a)
	case order != InferOrder:
		dayFirst = order == DayFirst
	case separator == "." || atoi(a) > 12 || atoi(a) == atoi(b):
		dayFirst = true
	case atoi(b) <= 12:
		return 0, 0, 0, ErrDateOrder
	}
	if dayFirst {
		a, b = b, a
	}
	return atoi(c), monthOf(a), atoi(b), nil
}

// isNumeral reports whether a part of a date is a number. A part is either all digits or all letters.
func isNumeral(part string) bool { return part[0] <= '9' }

// fixedZone returns the zone for the last four groups of timeSuffix.
func fixedZone(groups []string) *time.Location {
	offset := atoi(groups[1])*3600 + atoi(groups[2])*60 + atoi(groups[3])
	if groups[0] == "-" {
		offset = -offset
	}
	return time.FixedZone("", offset)
}

// monthOf returns the number of a month given as digits or as a possibly abbreviated English name, or 0.
func monthOf(text string) int {
	if isNumeral(text) {
		return atoi(text)
	}
	for m := time.January; m <= time.December; m++ {
		if strings.HasPrefix(strings.ToLower(m.String()), strings.ToLower(text)) {
			return int(m)
		}
	}
	return 0
}

// atoi parses a decimal number. It returns 0 for text that is not a number.
func atoi(text string) int {
	if text == "" {
		return 0 // avoids the allocation of Atoi's error
	}
	n, _ := strconv.Atoi(text)
	return n
}
