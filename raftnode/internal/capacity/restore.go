package capacity

import (
	"fmt"

	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

// RestoreRoom is the memory and disk space that the members had before a restore. The zero value
// limits nothing.
type RestoreRoom struct {
	self       voterResources
	voters     []voterResources
	stateBytes uint64 // stays in memory until the restore is complete
}

func newRestoreRoom(now store.Stats, self voterResources, voters []voterResources) RestoreRoom {
	// Recent writes count as both live data and history, but are in memory once. A quarter is added for
	// rounded allocations and the gaps between them.
	return RestoreRoom{self, voters, max(now.Bytes, now.HistoryBytes) / 4 * 5}
}

// Check returns a QUOTA_EXCEEDED problem unless this member and a quorum can restore a file with the
// given size and live data.
func (r RestoreRoom) Check(fileBytes, dataBytes uint64) *trivetpb.Problem {
	memory, disk := sizing.RestoreNeeds(fileBytes, dataBytes)
	memory += r.stateBytes
	lacks := func(v voterResources) string {
		for _, d := range [...]demand{{memory, v.GetMemoryMaxBytes(), "memory"}, {disk, v.GetDiskSpareBytes(), "free disk space"}} {
			if d.exceeds(0) {
				return fmt.Sprintf("member %s has %d MiB of %s", v.id, d.has>>20, d.resource)
			}
		}
		return ""
	}
	why, able := "", 0
	for _, v := range r.voters {
		if lack := lacks(v); lack != "" {
			why = lack
		} else if v.Resources != nil {
			able++
		}
	}
	if why == "" || able > len(r.voters)/2 {
		if why = lacks(r.self); why == "" {
			return nil
		}
		why += "; restore through a larger member"
	}
	return &trivetpb.Problem{Code: trivetpb.Code_QUOTA_EXCEEDED, Detail: fmt.Sprintf(
		"the restore needs %d MiB of memory (%d MiB of it for the current data) and %d MiB of free disk space, but %s",
		ceilMiB(memory), r.stateBytes>>20, ceilMiB(disk), why)}
}
