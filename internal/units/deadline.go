package units

import (
	"errors"
	"strings"
	"time"
)

// ParseDeadline parses an RFC 3339 time, also as SQL databases and date(1) print it, and returns
// DeadlineMS of it. The error completes a sentence about the value.
func ParseDeadline(text string) (unixMS uint64, err error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	if n := len(time.DateOnly); len(text) > n && text[n] == ' ' {
		text = text[:n] + "T" + text[n+1:]
	}
	// An unescaped plus sign in a URL arrives as a space.
	text = strings.NewReplacer(" +", "+", " -", "-", " ", "+").Replace(text)
	for _, zone := range [...]string{"Z07:00", "Z0700", "Z07"} {
		if t, err := time.Parse("2006-01-02T15:04:05"+zone, text); err == nil {
			return DeadlineMS(t)
		}
	}
	return 0, errors.New(`must be an RFC 3339 time with a zone, such as "2030-01-02T15:04:05Z"`)
}

// DeadlineMS returns t in Unix milliseconds, rounded up so that nothing ends early. It rejects the zero
// values of Go and Unix, which are more likely unset variables than deadlines.
func DeadlineMS(t time.Time) (unixMS uint64, err error) {
	end := time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)
	if t.Unix() <= 0 || !t.Before(end) {
		return 0, errors.New("must be after 1970-01-01T00:00:00Z and before the year 10000")
	}
	return uint64(min(t.Add(time.Millisecond-1).UnixMilli(), end.UnixMilli()-1)), nil
}

// FormatDeadline formats Unix milliseconds in RFC 3339, and 0 as "".
func FormatDeadline(unixMS uint64) string {
	if unixMS == 0 {
		return ""
	}
	return time.UnixMilli(int64(unixMS)).UTC().Format(time.RFC3339Nano)
}
