package kvfile

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"trivet/internal/units"
	"trivet/store"
)

// The range of TTLs that a cluster accepts for a key.
const (
	MinTTL = time.Millisecond
	MaxTTL = store.MaxTTLMS * time.Millisecond
)

var (
	seconds = regexp.MustCompile(`^[0-9]+(\.[0-9]+)?$`)
	// clockSuffix matches the end of a PostgreSQL interval, such as "2 days 00:30:00".
	clockSuffix = regexp.MustCompile(`([0-9]+):([0-9]{2}):([0-9.]+)$`)
)

// ParseTTL parses a duration, a PostgreSQL interval or a number of seconds. It returns 0 for "-1", which is how Redis
// reports a key that does not expire.
func ParseTTL(text string) (time.Duration, error) {
	switch text = strings.TrimSpace(text); {
	case text == "-1":
		return 0, nil
	case seconds.MatchString(text):
		text += "s"
	default:
		text = clockSuffix.ReplaceAllString(text, "${1}h${2}m${3}s")
	}
	ttl, err := units.ParseDuration(text)
	if err != nil {
		return 0, errors.New("expected a duration such as 30m, or a number of seconds")
	}
	return RoundTTL(ttl)
}

// Kind is the mark that follows a TTL in the field ttl and the column trivet_ttl. A new column would be ambiguous,
// because any other name may be that of a document's field.
type Kind string

const (
	// Unmarked is the kind of all TTLs in the files of releases before 0.11, and of those that pause in 0.11. Such a
	// TTL never combines with trivet_expires_at: a table's row gets only the time, and a list's line only the TTL.
	Unmarked Kind = ""
	RealTime Kind = " real-time"
	Pausing  Kind = " pausing"
)

// FormatTTL returns the text of a pair's TTL, with its kind.
func FormatTTL(p Pair) string {
	if p.RealTime {
		return p.TTL.String() + string(RealTime)
	}
	return p.TTL.String() + string(Pausing)
}

// CutKind splits the result of FormatTTL into the duration and the kind.
func CutKind(text string) (duration string, _ Kind) {
	text = strings.TrimSpace(text)
	for _, kind := range []Kind{RealTime, Pausing} {
		if duration, ok := strings.CutSuffix(text, string(kind)); ok {
			return duration, kind
		}
	}
	return text, Unmarked
}

// RoundTTL checks the range of a TTL and rounds it up to whole milliseconds.
func RoundTTL(ttl time.Duration) (time.Duration, error) {
	if ttl <= 0 || ttl > MaxTTL {
		return 0, fmt.Errorf("a TTL must be between %v and %d days", MinTTL, MaxTTL/(24*time.Hour))
	}
	return (ttl + time.Millisecond - 1).Truncate(time.Millisecond), nil
}
