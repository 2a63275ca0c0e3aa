package kvfile

import "time"

// Pair is a key with its value.
type Pair struct {
	Key, Value []byte
	// Lease is the key's lease in the source cluster, or 0.
	Lease uint64
	// TTL is the key's time to live, or 0 if it has none.
	TTL time.Duration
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

// WarnFunc receives a warning about a line: input that was ignored, or that may not mean what the user intends.
type WarnFunc func(line int, text string)
