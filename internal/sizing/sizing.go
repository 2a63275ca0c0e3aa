package sizing

import "math"

const (
	// MaxQuota is the largest automatic quota, and the fixed default of earlier releases.
	MaxQuota = 8 << 30

	// UnknownReserve is passed as the memory reserve (store.Stats.ReservedBytes) of a state below feature level
	// 9, which does not track it.
	UnknownReserve = math.MaxUint64

	// SegmentBytes is the size of a log segment file.
	SegmentBytes = 64 << 20
	// LogReserve is the disk space that a log needs between snapshots, however small the state is.
	LogReserve = 3 * SegmentBytes
	// MinDisk is the smallest disk that can be kept from filling up. No limits are derived from a smaller one.
	MinDisk = 4 * SegmentBytes

	// StagedBytes is the maximum memory for a backup that is being uploaded for a restore. A larger backup is
	// kept on disk.
	StagedBytes = 32 << 20

	// baseMemory is the memory for the program, its caches and its connections.
	baseMemory = 128 << 20
	// requestMemory is the memory for copies of the largest requests on their way through the log, which is the
	// same on small and large members. It is added only to the memoryFactor formula; baseFactor leaves enough
	// slack.
	requestMemory = 128 << 20
	// idleMemory is the part of baseMemory that a member needs without clients.
	idleMemory = 32 << 20
	// memoryFactor is the memory per byte of live data and of its reserve. It covers one state with its
	// history, buffers and garbage.
	memoryFactor = 2
	// baseFactor is the maximum memory that is planned per byte of live data, however large the reserve.
	baseFactor = 4
	// diskFactor is the disk space per byte of live data. It covers three snapshots with their history.
	diskFactor = 4
	// minQuota is the minimum capacity, for machines that are too small for the formulas.
	minQuota = 8 << 20

	// fullMemory is the memory size at and above which Scale gives buffers and tables their full size.
	fullMemory = 8 << 30
)

// MemoryFor returns the memory needed for an amount of live data and its reserve (store.Stats.ReservedBytes).
func MemoryFor(data, reserved uint64) uint64 {
	return baseMemory + min(baseFactor*data, requestMemory+memoryFactor*(data+min(reserved, baseFactor*data)))
}

// DiskFor returns the disk space needed for an amount of live data.
func DiskFor(data uint64) uint64 { return max(MinDisk, LogReserve+diskFactor*data) }

// RestoreMemory returns the memory that a member needs to hold stagedBytes of an uploaded backup, plus states
// whose estimated total size is heapBytes (store.Store.HeapBytes). It adds an eighth of heapBytes for the
// runtime's metadata and garbage.
func RestoreMemory(stagedBytes, heapBytes uint64) uint64 {
	return idleMemory + stagedBytes + heapBytes + heapBytes/8
}

// RestoreNeeds returns the memory and disk space with which an empty member can restore a snapshot file with the
// given store.SnapshotInfo.HeapBytes. The disk holds the file in the log, and then a snapshot of the new state.
func RestoreNeeds(fileBytes, heapBytes uint64) (memory, disk uint64) {
	return RestoreMemory(min(fileBytes, StagedBytes), heapBytes), 2*SegmentBytes + fileBytes + min(fileBytes, heapBytes)
}

// LargeState returns the state size above which a member drops its current state before it loads a new one,
// instead of holding both in memory. It is 0, for no limit, if the memory is unknown.
func LargeState(memory uint64) uint64 { return memory / 8 }

// Capacity returns the live data that a member can hold: the inverse of MemoryFor and DiskFor, but at least
// minQuota. It is math.MaxUint64 if neither size limits it. The state machine uses it, so its results may
// change only with a feature level.
func Capacity(memory, disk, reserved uint64) uint64 {
	data := uint64(math.MaxUint64)
	if memory > 0 {
		usable := memory - min(memory, baseMemory)
		withReserve := (usable - min(usable, requestMemory)) / memoryFactor
		data = max(usable/baseFactor, withReserve-min(reserved, withReserve))
	}
	if disk >= MinDisk {
		data = min(data, (disk-LogReserve)/diskFactor)
	}
	return max(data, minQuota)
}

// BaseCapacity returns a member's Capacity under the largest possible reserve.
// The limits on what a member holds besides the live data, such as the history
// and locks, are derived from it.
func BaseCapacity(memory, disk uint64) uint64 { return Capacity(memory, disk, UnknownReserve) }

// MaxFixedQuota returns the live data that a member's memory can hold without the safety margins of Capacity.
func MaxFixedQuota(memory uint64) uint64 { return 2 * min(BaseCapacity(memory, 0), math.MaxInt64) }

// History returns how many bytes of history to retain, given a member's BaseCapacity, its Capacity and the live
// data. The limit drops once the data exceeds three quarters of the capacity, so the history shrinks before
// writes are refused.
func History(base, capacity, data uint64) uint64 {
	if data > capacity/4*3 {
		return base / 16
	}
	return base / 4
}

// SnapshotBytes returns the size of the log between two snapshots: full, or less on a small machine.
func SnapshotBytes(full, memory, disk uint64) uint64 {
	if memory > 0 {
		full = min(full, memory/8)
	}
	if disk >= MinDisk {
		full = min(full, disk/16)
	}
	return full
}

// Scale returns the size limit of a buffer or table: full with at least 8 GiB of memory, and proportionally
// less below that, down to a sixteenth of full at 512 MiB. The state machine uses it, so its results may change
// only with a feature level.
func Scale(full, memory uint64) uint64 {
	if memory == 0 || memory >= fullMemory {
		return full
	}
	return max(full/16, full*(memory>>20)/(fullMemory>>20))
}

// Connections returns how many connections, and how many requests and streams, a port may serve.
func Connections(memory uint64) uint64 { return memory / (256 << 10) }

// Least returns the smaller of two limits, where 0 means none.
func Least(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
