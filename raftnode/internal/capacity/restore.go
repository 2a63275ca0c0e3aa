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
	stateBytes uint64
	// oneState says that all members drop a large state before they load the file, and spool a large file.
	oneState bool
}

func newRestoreRoom(now store.Stats, self voterResources, voters []voterResources) RestoreRoom {
	// Recent writes count as both live data and history, but are in memory once.
	return RestoreRoom{self, voters, max(now.Bytes, now.HistoryBytes), now.Settings.Level >= store.LevelOneState}
}

// heapOf adds a quarter for rounded allocations and the gaps between them.
func heapOf(stateBytes uint64) uint64 { return stateBytes / 4 * 5 }

// needs returns the memory that a member needs, the part of it that is for the current data, and the disk space.
func (r RestoreRoom) needs(v voterResources, fileBytes, dataBytes uint64) (memory, current, disk uint64) {
	memory, disk = sizing.RestoreNeeds(fileBytes, dataBytes)
	current = heapOf(r.stateBytes)
	large := sizing.LargeState(v.GetMemoryLimitBytes())
	if !r.oneState || large == 0 {
		return memory + current, current, disk
	}
	if fileBytes > large { // the spool is deleted before the new state's snapshot is written
		_, disk = sizing.RestoreNeeds(fileBytes, fileBytes)
	}
	verifying, _ := sizing.RestoreNeeds(min(fileBytes, large), 0)
	loading, _ := sizing.RestoreNeeds(min(fileBytes, large), dataBytes)
	if kept := min(current, heapOf(large)); loading+kept > verifying+current {
		return loading + kept, kept, disk
	}
	return verifying + current, current, disk
}

// Check returns a QUOTA_EXCEEDED problem unless this member and a quorum can restore a file with the
// given size and live data.
func (r RestoreRoom) Check(fileBytes, dataBytes uint64) *trivetpb.Problem {
	lacks := func(v voterResources) string {
		memory, current, disk := r.needs(v, fileBytes, dataBytes)
		for _, d := range [...]demand{{memory, v.GetMemoryMaxBytes(), "memory"}, {disk, v.GetDiskSpareBytes(), "free disk space"}} {
			if d.exceeds(0) {
				return fmt.Sprintf("the restore needs %d MiB of memory (%d MiB of it for the current data) and %d MiB of free disk space, but member %s has %d MiB of %s",
					ceilMiB(memory), current>>20, ceilMiB(disk), v.id, d.has>>20, d.resource)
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
	return &trivetpb.Problem{Code: trivetpb.Code_QUOTA_EXCEEDED, Detail: why}
}
