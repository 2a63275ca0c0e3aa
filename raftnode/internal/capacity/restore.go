package capacity

import (
	"fmt"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// RestoreRoom is the memory and disk space that the members had before a restore. The zero value allows any
// restore.
type RestoreRoom struct {
	self   voterResources
	voters []voterResources
	// now and heapBytes describe the current state.
	now       store.Stats
	heapBytes uint64
}

// memory returns the memory that a member needs for the restore, and the part of it that the current state
// occupies. The member needs
//
//	32 MiB + min(file, 32 MiB) + 9/8 * max(current, new + kept)
//
// where kept is the part of the current state that stays in memory while the backup loads. That part is at most an
// eighth of the memory, and nothing if the live data exceeds a quarter of the memory.
func (r RestoreRoom) memory(v voterResources, fileBytes, heapBytes uint64) (memory, current uint64) {
	current = r.heapBytes + r.now.ObsoleteBytes
	large := largeBytes(v)
	if large == 0 {
		return sizing.RestoreMemory(fileBytes, current+heapBytes), current
	}
	staged := min(fileBytes, large, sizing.StagedBytes)
	kept := min(current, large)
	if r.now.Bytes > 2*large { // the old state is dropped, even if the history and half the data expire during the upload
		kept = 0
	}
	if heapBytes+kept > current {
		return sizing.RestoreMemory(staged, heapBytes+kept), kept
	}
	return sizing.RestoreMemory(staged, current), current
}

// largeBytes returns the state size above which a member drops its state before it loads the backup. It returns
// 0 if the member's memory limit is unknown.
func largeBytes(v voterResources) uint64 {
	return sizing.LargeState(v.GetMemoryLimitBytes())
}

// replacesWithNoLarger reports whether the restore would replace a large state that is within a member's
// capacity by a state that is no larger. Such a restore is allowed even if its estimate exceeds the member's
// memory. That can happen to a full store, because the minimum quota ignores the memory reserve.
func (r RestoreRoom) replacesWithNoLarger(v voterResources, heapBytes uint64) bool {
	large := largeBytes(v)
	return large != 0 && r.heapBytes > large && heapBytes <= r.heapBytes && r.now.Bytes-r.now.RetryBytes <= r.now.CapacityOf(v.GetMemoryLimitBytes(), 0)
}

func (r RestoreRoom) disk(v voterResources, fileBytes, heapBytes uint64) uint64 {
	if large := largeBytes(v); large != 0 && fileBytes > large {
		heapBytes = fileBytes // room for the spool file, which is deleted before the new snapshot is written
	}
	_, disk := sizing.RestoreNeeds(fileBytes, heapBytes)
	return disk
}

// Check returns a QUOTA_EXCEEDED problem if this member lacks the memory or disk space for a restore, or if
// some voter lacks it and no quorum is known to have it. fileBytes is the backup's size, and heapBytes its
// store.SnapshotInfo.HeapBytes.
func (r RestoreRoom) Check(fileBytes, heapBytes uint64) *trivetpb.Problem {
	lacks := func(v voterResources) string {
		memory, current := r.memory(v, fileBytes, heapBytes)
		if r.replacesWithNoLarger(v, heapBytes) {
			memory = sizing.Least(memory, v.GetMemoryMaxBytes())
		}
		disk := r.disk(v, fileBytes, heapBytes)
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
