package client

import (
	"time"

	"trivet/internal/trivetpb"
)

// The server's limits on a TTL. That of a key can be as short as a millisecond.
const (
	minTTL = time.Second
	maxTTL = 10 * 365 * 24 * time.Hour
)

// checkUnit refuses a limit, such as a TTL, that is too short for anything to happen within it. It does not suit a
// delay or a wait, which may be random or computed from the time that is left.
func checkUnit(op, name string, d time.Duration) *Error {
	if d > 0 && d < time.Millisecond {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "the %s is only %v: a time.Duration counts nanoseconds, so multiply it by a unit such as time.Second", name, d)
	}
	return nil
}

// checkDuration refuses a duration that the server cannot use as a TTL.
func checkDuration(op, name string, d time.Duration) *Error {
	if d <= 0 || d > maxTTL {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "invalid %s %v: must be positive and at most ten years", name, d)
	}
	return checkUnit(op, name, d)
}

func checkTTL(op string, ttl time.Duration) *Error { return checkDuration(op, "TTL", ttl) }

// roundTTL rounds a TTL up to whole milliseconds, and to at least a second. It leaves an invalid one for checkTTL.
func roundTTL(ttl time.Duration) time.Duration {
	if ttl < time.Millisecond {
		return ttl
	}
	return max(roundKeyTTL(ttl), minTTL)
}

// roundKeyTTL is roundTTL without the minimum of a second.
func roundKeyTTL(ttl time.Duration) time.Duration {
	if ttl < time.Millisecond || ttl > maxTTL {
		return ttl
	}
	return (ttl + time.Millisecond - 1).Truncate(time.Millisecond)
}

func delayMS(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}
