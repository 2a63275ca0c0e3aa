package request

import (
	"strconv"
	"strings"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/internal/units"
	"trivet/store"
)

// The state machine enforces these bounds. They are repeated here so that an error can name the
// field or parameter.
const (
	minTTL = store.MinTTLMS * time.Millisecond
	// minKeyTTL is the minimum of a key's TTL and of a job's delay. Package gate raises it at lower feature levels.
	minKeyTTL = time.Millisecond
	maxTTL    = store.MaxTTLMS * time.Millisecond
	// maxLockWait is the longest time that a request may wait for a lock or a drain.
	maxLockWait = store.MaxWaitMS * time.Millisecond
	// defaultLockTTL and defaultSessionTTL apply if the request has no ttl. A lease has no default,
	// because only the caller knows how long its keys should last.
	defaultLockTTL    = 10 * time.Second
	defaultSessionTTL = time.Minute
)

const notADuration = `is not a duration such as "10s", "1.5h" or "30d"`

// parseDuration is boundDuration for text, which may be malformed.
func parseDuration(text string, least, most time.Duration) (ms uint64, wrong string) {
	d, err := units.ParseDuration(text)
	if err != nil {
		return 0, notADuration
	}
	return boundDuration(d, least, most)
}

// boundDuration returns a duration in milliseconds, the unit of the replicated clock. If it is out of bounds,
// wrong describes the error. A positive duration is rounded up to a whole millisecond, and raised to least if
// it is shorter, because clients compute durations from deadlines.
func boundDuration(d, least, most time.Duration) (ms uint64, wrong string) {
	if d <= 0 && d < least || d > most {
		return 0, "must be from " + formatBound(least) + " to " + formatBound(most)
	}
	return uint64((max(d, least) + time.Millisecond - 1) / time.Millisecond), ""
}

// day is always 24 hours. time.ParseDuration has no such unit, because days in local time can be
// longer or shorter.
const day = 24 * time.Hour

// formatBound formats a bound for error messages: without zero units at the end, and with whole days as
// days.
func formatBound(d time.Duration) string {
	if d > day && d%day == 0 {
		return strconv.Itoa(int(d/day)) + "d"
	}
	text := d.String()
	for _, none := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, none) {
			text = text[:len(text)-2]
		}
	}
	return text
}

// ttl returns a parameter that is the TTL of a key, in milliseconds; 0 if it is not given.
func (q *Query) ttl(name string) (uint64, *trivetpb.Problem) {
	text, ok := q.Get(name)
	if !ok {
		return 0, nil
	}
	ms, wrong := parseDuration(text, minKeyTTL, maxTTL)
	if wrong != "" {
		return 0, Invalid("parameter %s %s", name, wrong)
	}
	return ms, nil
}

// Wait parses ?wait= of a drain request. It returns 0 if the parameter is not given.
func (q *Query) Wait() (time.Duration, *trivetpb.Problem) {
	text, ok := q.Get("wait")
	if !ok {
		return 0, nil
	}
	ms, wrong := parseDuration(text, 0, maxLockWait)
	if wrong != "" {
		return 0, Invalid("parameter wait %s", wrong)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// duration decodes a string that is a duration, and returns milliseconds.
func (d *decoder) duration(least, most time.Duration) (uint64, *strictjson.Error) {
	text, err := d.Text()
	if err != nil {
		return 0, err
	}
	ms, wrong := parseDuration(text, least, most)
	if wrong != "" {
		return 0, d.Fail("%s", wrong)
	}
	return ms, nil
}

// delay decodes the delay of a job, in milliseconds. A negative delay counts as 0.
func (d *decoder) delay() (uint64, *strictjson.Error) {
	text, err := d.Text()
	if err != nil {
		return 0, err
	}
	if delay, err := units.ParseDuration(text); err == nil && delay <= 0 {
		return 0, nil
	}
	ms, wrong := parseDuration(text, minKeyTTL, maxTTL)
	if wrong != "" {
		return 0, d.Fail("%s", wrong)
	}
	return ms, nil
}

// deadline returns a parameter that is a time, in Unix milliseconds; 0 if it is not given.
func (q *Query) deadline(name string) (uint64, *trivetpb.Problem) {
	text, ok := q.Get(name)
	if !ok {
		return 0, nil
	}
	ms, err := units.ParseDeadline(text)
	if err != nil {
		return 0, Invalid("parameter %s %v", name, err)
	}
	return ms, nil
}

// deadline decodes a string that is a time, and returns Unix milliseconds.
func (d *decoder) deadline() (uint64, *strictjson.Error) {
	text, wrong := d.Text()
	if wrong != nil {
		return 0, wrong
	}
	ms, err := units.ParseDeadline(text)
	if err != nil {
		return 0, d.Fail("%v", err)
	}
	return ms, nil
}
