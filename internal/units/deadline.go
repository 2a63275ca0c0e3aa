package units

import (
	"errors"
	"strings"
	"time"
)

// ParseDeadline parses a time with a zone as ParseTime does, and converts it with DeadlineMS. The error's text
// is meant to follow the value's name, as in "expires_at must be ...".
func ParseDeadline(text string) (unixMS uint64, err error) {
	text = strings.TrimSpace(text)
	t, _, err := ParseTime(text, TimeOptions{})
	if i := strings.LastIndexByte(text, ' '); err != nil && i >= 0 { // an unescaped plus sign in a URL arrives as a space
		t, _, err = ParseTime(text[:i]+"+"+text[i+1:], TimeOptions{})
	}
	if err != nil {
		return 0, errors.New(`must be an RFC 3339 time with a zone, such as "2030-01-02T15:04:05Z"`)
	}
	return DeadlineMS(t)
}

// DeadlineMS returns t in Unix milliseconds, rounded up so that nothing ends early. It rejects times after the
// year 9999, and times up to the Unix epoch: a zero time.Time or Unix time is more likely an unset variable
// than a deadline.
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
