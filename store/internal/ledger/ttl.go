package ledger

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// Limits of TTLs. Apply enforces them, so they may change only with a feature level.
const (
	// MinTTLMS and MaxTTLMS limit the TTL of leases, locks and pools: from one second to 3,650 days. For keys and
	// delays, ShortestKeyTTL gives the minimum.
	MinTTLMS = 1000
	MaxTTLMS = 10 * 365 * DayMS
	// DayMS is the maximum TTL below levels.Years.
	DayMS = 24 * 60 * 60 * 1000
	// MaxSessionTTLMS limits the TTL of sessions at every level, so that abandoned ones do not fill the
	// shared table.
	MaxSessionTTLMS = DayMS
)

// LongestTTL returns the maximum TTL at a level, in milliseconds.
func LongestTTL(level uint64) uint64 {
	if level < levels.Years {
		return DayMS
	}
	return MaxTTLMS
}

// ShortestKeyTTL returns the minimum of a key's TTL and of a job's delay at a level, in milliseconds.
func ShortestKeyTTL(level uint64) uint64 {
	if level < levels.ShortTTLs {
		return MinTTLMS
	}
	return 1
}

// CheckTTL returns a problem unless the TTL is from MinTTLMS to longest.
func CheckTTL(ttlMS, longest uint64) *trivetpb.Problem {
	return CheckTTLBetween(ttlMS, MinTTLMS, longest)
}

// CheckTTLBetween returns a problem unless the TTL is from shortest to longest.
func CheckTTLBetween(ttlMS, shortest, longest uint64) *trivetpb.Problem {
	if ttlMS < shortest || ttlMS > longest {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the ttl is %d ms, and may be %d to %d", ttlMS, shortest, longest)
	}
	return nil
}
