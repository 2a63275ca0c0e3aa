package rowfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// DateOrder is the order of day and month in a date that ends with the year.
type DateOrder int

const (
	// InferOrder accepts only dates with one possible meaning. Dates with dots have the day first.
	InferOrder DateOrder = iota
	// DayFirst reads 01/02/2026 as 1 February.
	DayFirst
	// MonthFirst reads 01/02/2026 as 2 January.
	MonthFirst
)

var (
	errNotATime = errors.New("expected a time such as 2026-01-02 15:04:05+00, or a date with a four-digit year")

	datePrefix = regexp.MustCompile(`^([0-9]{1,4}|[A-Za-z]{3,9})([-/. ]) ?([0-9]{1,2}|[A-Za-z]{3,9})(?:[-/. ]|, ) ?([0-9]{1,4})`)
	// The groups are hour, minute, second, fraction, AM or PM, zone, and the sign, hours, minutes and seconds of its offset.
	timeSuffix = regexp.MustCompile(`^(?i)(?:T|,? +)([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]{1,9}))?)?[ \x{202f}]?([AP]M)? ?` +
		`(Z|UTC|GMT|([-+])([01][0-9])(?::?([0-5][0-9]))?(?::([0-5][0-9]))?(?: UTC)?)?$`)
)

// parseTime parses a value of the type Time or Date.
func (c *converter) parseTime(text string, as Type) (time.Time, error) {
	date := datePrefix.FindStringSubmatch(text)
	if date == nil {
		return time.Time{}, errNotATime
	}
	year, month, day, err := c.parseDate(date[1], date[3], date[4], date[2])
	if err != nil {
		return time.Time{}, err
	}
	clock, zone := make([]string, timeSuffix.NumSubexp()+1), cmp.Or(c.Zone, time.UTC)
	if rest := text[len(date[0]):]; rest != "" {
		if clock = timeSuffix.FindStringSubmatch(rest); clock == nil {
			return time.Time{}, errNotATime
		}
	}
	hour, minute, second := atoi(clock[1]), atoi(clock[2]), atoi(clock[3])
	if clock[5] != "" && hour <= 12 {
		if hour %= 12; strings.EqualFold(clock[5], "PM") {
			hour += 12
		}
	}
	if as == Date && hour+minute+second+atoi(clock[4]) == 0 {
		zone = time.UTC
	} else if clock[0] != "" {
		if zone, err = c.zoneOf(clock[6:]); err != nil {
			return time.Time{}, err
		}
	} else if time.Date(year, time.Month(month), day, 0, 0, 0, 0, zone).Hour() != 0 {
		hour = 1 // daylight saving time begins at midnight
	}
	t := time.Date(year, time.Month(month), day, hour, minute, second, atoi((clock[4] + "000000000")[:9]), zone)
	// time.Date normalizes 30 February, and times that daylight saving time skips.
	wall := [...]int{year, month, day, hour, minute, second}
	if wallClock(t) != wall || t.UTC().Year() < 0 || t.UTC().Year() > 9999 {
		return time.Time{}, errors.New("no such date or time")
	}
	if earlier := t.Add(-time.Hour); wallClock(earlier) == wall {
		t = earlier
	}
	if wallClock(t.Add(time.Hour)) == wall {
		c.warn(c.rowLine, fmt.Sprintf("a time occurs twice in %s, and is read as the earlier one: add its UTC offset to choose", zone))
	}
	return t, nil
}

func wallClock(t time.Time) [6]int {
	return [...]int{t.Year(), int(t.Month()), t.Day(), t.Hour(), t.Minute(), t.Second()}
}

// parseDate interprets the three parts of a date. It does not check their ranges.
func (o *Options) parseDate(a, b, c, separator string) (year, month, day int, err error) {
	switch {
	case len(a) == 4 && allDigits(a) && len(c) <= 2:
		return atoi(a), monthOf(b), atoi(c), nil
	case len(c) != 4:
		return 0, 0, 0, errNotATime
	}
	var dayFirst bool
	switch {
	case !allDigits(a) || !allDigits(b):
		dayFirst = allDigits(a)
	case o.DateOrder != InferOrder:
		dayFirst = o.DateOrder == DayFirst
	case separator == "." || atoi(a) > 12 || atoi(a) == atoi(b):
		dayFirst = true
	case atoi(b) <= 12:
		return 0, 0, 0, errors.New("the order of day and month is ambiguous: use --date-order dmy or --date-order mdy")
	}
	if dayFirst {
		a, b = b, a
	}
	return atoi(c), monthOf(a), atoi(b), nil
}

// zoneOf returns the zone for the last five groups of timeSuffix.
func (o *Options) zoneOf(groups []string) (*time.Location, error) {
	if groups[0] == "" {
		if o.Zone == nil {
			return nil, errors.New("the time has no UTC offset: specify its zone, as in --timezone UTC or --timezone Europe/Berlin")
		}
		return o.Zone, nil
	}
	offset := atoi(groups[2])*3600 + atoi(groups[3])*60 + atoi(groups[4])
	if groups[1] == "-" {
		offset = -offset
	}
	return time.FixedZone("", offset), nil
}

// monthOf returns the number of a month given as digits or as a possibly abbreviated English name, or 0.
func monthOf(text string) int {
	if allDigits(text) {
		return atoi(text)
	}
	for m := time.January; m <= time.December; m++ {
		if strings.HasPrefix(strings.ToLower(m.String()), strings.ToLower(text)) {
			return int(m)
		}
	}
	return 0
}

// atoi returns 0 for text that is not a number.
func atoi(text string) int {
	if text == "" {
		return 0 // without allocating an error
	}
	n, _ := strconv.Atoi(text)
	return n
}
