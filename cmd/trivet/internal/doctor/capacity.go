package doctor

import (
	"fmt"
	"math"
	"slices"

	"trivet/internal/manual"
	"trivet/internal/sizing"
)

// Data is the size of a cluster's live data, without evictable keys, and of its reserve (store.Stats.ReservedBytes),
// which may be sizing.UnknownReserve. The zero value stands for an unknown size.
type Data struct{ LiveBytes, ReservedBytes uint64 }

// Capacity compares the live data with the quota (0 for none), and with what the smallest memory
// limit and disk among the members can hold.
func Capacity(data Data, quota, memory, disk uint64) Finding {
	live, limit := data.LiveBytes, sizing.Least(quota, sizing.Capacity(memory, disk, data.ReservedBytes))
	found := fmt.Sprintf("%s of %s used (at most 80 %%)", bytes(int64(live)), bytes(int64(limit)))
	if limit != quota {
		found += "; the quota allows more than the smallest member can hold, which --quota auto prevents for a quorum of voters"
	}
	return judged("capacity", found, live > limit/5*4, "delete keys, add memory or disk space, or raise a fixed --quota; see "+manual.Page("sizing.md"))
}

// ExcessQuota returns a warning if the quota (0 for none) exceeds what the memory of a quorum can hold. memories has
// each voter's memory limit, or 0 if that is unknown. Only a quota that an earlier release has set can be that large,
// or one that was set while the members had more memory.
func ExcessQuota(quota uint64, memories []uint64) []Finding {
	if len(memories) == 0 {
		return nil
	}
	var bounds []uint64
	for _, memory := range memories {
		bounds = append(bounds, sizing.MaxFixedQuota(memory))
	}
	slices.Sort(bounds)
	bound := bounds[(len(bounds)-1)/2]
	if bound >= math.MaxInt64 || quota != 0 && quota <= bound {
		return nil
	}
	limit := "unlimited"
	if quota != 0 {
		limit = bytes(int64(quota))
	}
	found := fmt.Sprintf("%s, but the memory of a quorum can hold at most %s, so writes can exhaust it", limit, bytes(int64(bound)))
	return []Finding{judged("quota", found, true, "add memory, or check that the data fits and start the members with --quota auto; see "+manual.Page("sizing.md"))}
}
