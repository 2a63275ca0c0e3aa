package doctor

import (
	"fmt"

	"trivet/internal/sizing"
)

// Capacity compares the live data with the quota (0 for none), and with what the smallest memory
// limit and disk among the members can hold.
func Capacity(live, quota, memory, disk uint64) Finding {
	limit := sizing.Least(quota, sizing.Capacity(memory, disk))
	found := fmt.Sprintf("%s of %s used (at most 80 %%)", bytes(int64(live)), bytes(int64(limit)))
	if limit != quota {
		found += "; the quota allows more than the smallest member can hold, which --quota auto prevents for a quorum of voters"
	}
	return judged("capacity", found, live > limit/5*4, "delete keys, add memory or disk space, or raise a fixed --quota; see docs/sizing.md")
}
