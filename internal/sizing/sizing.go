package sizing

import "math"

const (
	// MaxQuota is the largest automatic quota, and the fixed default of earlier releases.
	MaxQuota = 8 << 30

	// UnknownReserve stands for the reserve of a state below feature level 9.
	UnknownReserve = math.MaxUint64

	// SegmentBytes is the size of a log file.
	SegmentBytes = 64 << 20
	// LogReserve is the disk space that a log needs between snapshots, however small the state is.
	LogReserve = 3 * SegmentBytes
	// MinDisk is the smallest disk that can be kept from filling up. Smaller ones limit nothing.
	MinDisk = 4 * SegmentBytes

	// StagedBytes is the most memory that the file of a restore takes. A larger one is kept on disk.
	StagedBytes = 32 << 20

	// baseMemory is for the program, its caches and its connections.
	baseMemory = 128 << 20
	// requestMemory is for the copies of the largest requests on their way through the log, which take as much
	// on a small member as on a large one. Only memoryFactor is too tight to cover them.
	requestMemory = 128 << 20
	// idleMemory is the part of baseMemory that a member needs without clients.
	idleMemory = 32 << 20
	// memoryFactor is the memory per byte of live data and of its reserve. It covers one state with its
	// history, buffers and garbage.
	memoryFactor = 2
	// baseFactor is the most memory that is planned per byte of live data, however large the reserve. Below
	// feature level 9 it is the only factor, because an install holds two states.
	baseFactor = 4
	// diskFactor covers three snapshots with their history.
	diskFactor = 4
	// minQuota applies to machines that are too small for the formulas.
	minQuota = 8 << 20

	// fullMemory is the memory from which buffers and tables have their full size.
	fullMemory = 8 << 30
)

// MemoryFor returns the memory needed for an amount of live data and its reserve (store.Stats.ReservedBytes).
func MemoryFor(data, reserved uint64) uint64 {
	return baseMemory + min(baseFactor*data, requestMemory+memoryFactor*(data+min(reserved, baseFactor*data)))
}

// DiskFor returns the disk space needed for an amount of live data.
func DiskFor(data uint64) uint64 { return max(MinDisk, LogReserve+diskFactor*data) }

// RestoreMemory returns the memory of a member that holds so much of a staged file, and states with the given
// estimate (store.Store.HeapBytes). The eighth is for the runtime's metadata and garbage.
func RestoreMemory(stagedBytes, heapBytes uint64) uint64 {
	return idleMemory + stagedBytes + heapBytes + heapBytes/8
}

// RestoreNeeds returns the memory and disk space with which an empty member can restore a snapshot file with the
// given store.SnapshotInfo.HeapBytes. The disk holds the file in the log, and then a snapshot of the new state.
func RestoreNeeds(fileBytes, heapBytes uint64) (memory, disk uint64) {
	return RestoreMemory(min(fileBytes, StagedBytes), heapBytes), 2*SegmentBytes + fileBytes + min(fileBytes, heapBytes)
}

// LargeState returns the size above which a member drops its state before it loads the next one. It is 0, for no
// limit, if the memory is unknown.
func LargeState(memory uint64) uint64 { return memory / 8 }

// Capacity returns the live data that a member can hold, the inverse of MemoryFor and DiskFor. It
// is math.MaxUint64 if neither size limits it. The state machine uses it, so its results may change only
// with a feature level.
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

// BaseCapacity returns the least Capacity of a member, which is its only one below feature level 9. What
// a member holds beside the live data, such as the history and locks, follows it at every level.
func BaseCapacity(memory, disk uint64) uint64 { return Capacity(memory, disk, UnknownReserve) }

// History returns the history to retain beside the live data, for a BaseCapacity and a Capacity. It
// shrinks before writes are refused.
func History(base, capacity, data uint64) uint64 {
	if data > capacity/4*3 {
		return base / 16
	}
	return base / 4
}

// SnapshotBytes returns the log to allow between snapshots, at most full.
func SnapshotBytes(full, memory, disk uint64) uint64 {
	if memory > 0 {
		full = min(full, memory/8)
	}
	if disk >= MinDisk {
		full = min(full, disk/16)
	}
	return full
}

// Scale reduces the limit of a buffer or table in proportion to the memory, to a sixteenth at 512 MiB
// and below. The state machine uses it, so its results may change only with a feature level.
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
