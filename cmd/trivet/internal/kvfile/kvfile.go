package kvfile

import "time"

// Pair is a key with its value.
type Pair struct {
	Key, Value []byte
	// Lease is the key's lease in the source cluster, or 0.
	Lease uint64
	// TTL is the key's time to live, or 0 if it has none.
	TTL time.Duration
	// TTLEnd is set if the input has a time, and TTL is what was left until then when the row was read.
	TTLEnd time.Time
	// RealTime is set if the TTL runs in real time. Otherwise it pauses.
	RealTime bool
	// ExpiresAt is the expiry time, or zero. It is a fixed time unless TTL is set.
	ExpiresAt time.Time
	// Evictable is set if the cluster may delete the key to make room.
	Evictable bool
	// Line is the 1-based line number.
	Line int
	// ZeroTTL is set if the line has a ttl of 0, which some programs write for no TTL, and Redis for a key that is
	// about to expire.
	ZeroTTL bool
}

// HasRunningTTL reports whether the pair has a TTL that has already begun, and ends at ExpiresAt.
func (p Pair) HasRunningTTL() bool { return p.TTL > 0 && !p.ExpiresAt.IsZero() }

// HasExpired reports whether the time at which the pair ends has passed.
func (p Pair) HasExpired() bool { return !p.ExpiresAt.IsZero() && time.Until(p.ExpiresAt) <= 0 }

// TimeLeft returns what remains of the pair's TTL, which is all of it unless it is running.
func (p Pair) TimeLeft() time.Duration {
	if p.HasRunningTTL() {
		return min(p.TTL, time.Until(p.ExpiresAt).Truncate(time.Millisecond))
	}
	return p.TTL
}

// WarnFunc receives a warning about a line: input that was ignored, or that may not mean what the user intends.
type WarnFunc func(line int, text string)
