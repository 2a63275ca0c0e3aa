package store

import (
	"math/bits"

	"trivet/internal/trivetpb"
)

// idBits keeps IDs small enough for every JSON parser to represent exactly.
const idBits = 52

const goldenRatio = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio

// generateID returns an unused ID for a lease or session. It runs SplitMix64 (Steele, Lea and Flood, "Fast
// splittable pseudorandom number generators") from the cluster's seed. IDs are thus deterministic, yet unlikely
// to be valid in another cluster, even one restored from the same backup.
func (st *state) generateID() uint64 {
	for {
		if id, ok := st.tryID(scramble(st.seed + st.nextID*goldenRatio)); ok {
			return id
		}
	}
}

// generateLeaseID is like generateID, except that the delays of jobs get ascending IDs. Leases with the same
// deadline expire in ID order, so jobs that are due together become ready in commit order.
func (st *state) generateLeaseID(l *lease) uint64 {
	const first = 1 << 40 // above the IDs that people type
	if l.delay && st.settings.Level >= levelGroups {
		for range 4 { // a caller may have chosen a long run of these IDs
			if id, ok := st.tryID(first + st.nextID); ok {
				return id
			}
		}
	}
	return st.generateID()
}

// tryID advances the ID counter, truncates n to an ID, and reports whether that is free.
func (st *state) tryID(n uint64) (id uint64, free bool) {
	st.nextID++
	id = n & (1<<idBits - 1)
	_, lease := st.leases.get(id)
	_, session := st.sessions.get(id)
	return id, id != 0 && !lease && !session
}

// scramble is SplitMix64's output function: a bijection in which every bit of the input affects
// every bit of the output.
func scramble(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// mix hashes a few numbers. kind separates the hash domains.
func mix(kind byte, numbers ...uint64) uint64 {
	h := uint64(kind)
	for _, n := range numbers {
		h = scramble(bits.RotateLeft64(h, 23)*goldenRatio + n)
	}
	return h
}

// Limits of TTLs. Apply enforces them, so they may change only with a feature level.
const (
	// MinTTLMS and MaxTTLMS limit the TTL of keys, leases, locks and pools: from one second to 3,650 days.
	MinTTLMS = 1000
	MaxTTLMS = 10 * 365 * dayMS
	// dayMS is the maximum TTL below levelYears.
	dayMS = 24 * 60 * 60 * 1000
	// MaxSessionTTLMS limits the TTL of sessions at every level, so that abandoned ones do not fill the
	// shared table.
	MaxSessionTTLMS = dayMS
)

// longestTTL returns the maximum TTL at a level, in milliseconds.
func longestTTL(level uint64) uint64 {
	if level < levelYears {
		return dayMS
	}
	return MaxTTLMS
}

func checkTTL(ttlMS, longest uint64) *trivetpb.Problem {
	if ttlMS < MinTTLMS || ttlMS > longest {
		return problemf(trivetpb.Code_BAD_REQUEST, "the ttl is %d ms, and may be %d to %d", ttlMS, uint64(MinTTLMS), longest)
	}
	return nil
}
