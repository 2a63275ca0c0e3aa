package doctor

import (
	"fmt"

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
