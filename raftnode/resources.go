package raftnode

import (
	"runtime/metrics"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/diskguard"
)

// Sizing configures the limits that follow memory and disk space; see docs/sizing.md. The leader's
// Quota and HistoryBytes apply cluster-wide.
type Sizing struct {
	// MemoryBytes is the memory that the member may use; 0 if unknown.
	MemoryBytes uint64
	// Quota selects whether Config.Quota is lowered to what a quorum can hold. It is
	// always lowered when disk space runs out.
	Quota QuotaMode
	// HistoryBytes limits the history, up to store.MaxHistoryBytes. If it is 0, the limit is derived from the
	// voters' memory and disk space.
	HistoryBytes uint64
	// MaxMemoryBytes is the memory that the member cannot exceed, whereas MemoryBytes may be a soft
	// limit; 0 if unknown. It limits restores.
	MaxMemoryBytes uint64
}

// QuotaMode selects how the quota is chosen.
type QuotaMode int

const (
	// QuotaDefault is QuotaAutomatic in a new cluster. One that was upgraded from a release without
	// automatic quotas keeps QuotaFixed, because its workload may need more than the formula allows.
	QuotaDefault QuotaMode = iota
	// QuotaAutomatic follows the memory limits and disk sizes of a quorum.
	QuotaAutomatic
	// QuotaFixed uses Config.Quota. A newly set one is lowered to what the memory of a quorum can hold without
	// any margin.
	QuotaFixed
)

// Resources describes a member's memory and disk. 0 means unknown.
type Resources struct {
	// MemoryBytes is the memory that the Go runtime holds. MemoryLimitBytes is Sizing.MemoryBytes.
	MemoryBytes, MemoryLimitBytes uint64
	// DiskFreeBytes and DiskSizeBytes describe the data directory's file system.
	DiskFreeBytes, DiskSizeBytes uint64
	// DiskFull is set if the member is out of disk space, as defined by diskguard.Full.
	DiskFull bool
	// DiskStalled is set while a write to the log has been waiting for longer than Config.DiskTimeout.
	DiskStalled bool
}

func resourcesOf(r *trivetpb.Resources) Resources {
	return Resources{r.GetMemoryBytes(), r.GetMemoryLimitBytes(), r.GetDiskFreeBytes(), r.GetDiskSizeBytes(), r.GetDiskFull(), r.GetDiskStalled()}
}

// resources returns this member's memory and disk usage and limits, as reported to peers. It does not wait for
// the disk.
func (n *Node) resources() *trivetpb.Resources {
	took, _, _ := n.logs.WriteInFlight()
	stalled := took > n.cfg.DiskTimeout
	if n.cfg.Sizing == nil {
		return &trivetpb.Resources{DiskStalled: stalled}
	}
	memory := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(memory)
	d := n.disk.Budget()
	return &trivetpb.Resources{
		MemoryBytes: memory[0].Value.Uint64() - memory[1].Value.Uint64(), MemoryLimitBytes: n.memoryLimit(), MemoryMaxBytes: n.cfg.Sizing.MaxMemoryBytes,
		DiskFreeBytes: d.FreeBytes, DiskSizeBytes: d.SizeBytes, DiskRoomBytes: d.RoomBytes, DiskFull: d.State == diskguard.Full, DiskSpareBytes: d.RestoreBytes, DiskStalled: stalled,
	}
}

func (n *Node) memoryLimit() uint64 {
	if n.cfg.Sizing == nil {
		return 0
	}
	return n.cfg.Sizing.MemoryBytes
}
