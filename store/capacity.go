package store

import (
	"fmt"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
)

// Capacity holds the limits that the leader derives from the voters' memory and disks. The limits persist
// across terms, because a new leader has not measured the voters yet. The zero value limits nothing.
type Capacity struct {
	// QuotaBytes lowers Settings.QuotaBytes, and HistoryBytes lowers MaxHistoryBytes.
	QuotaBytes, HistoryBytes uint64
	// MemoryBytes and DiskBytes are the smallest memory limit and disk size in the quorum of the largest voters.
	MemoryBytes, DiskBytes uint64
	// Automatic is set if the quota follows MemoryBytes and DiskBytes. The limits of the state
	// outside the quota, such as leases and idempotency keys, then follow MemoryBytes too.
	Automatic bool
	// DiskFull is set if too few voters for a quorum have space for a snapshot.
	DiskFull bool
	// LimitedBy names what determines QuotaBytes, such as "the free disk space of member n2".
	LimitedBy string
}

// Proto returns the encoding of c, which is nil for the zero value.
func (c Capacity) Proto() *trivetpb.Capacity {
	if c == (Capacity{}) {
		return nil
	}
	return &trivetpb.Capacity{
		QuotaBytes: c.QuotaBytes, HistoryBytes: c.HistoryBytes, MemoryBytes: c.MemoryBytes, DiskBytes: c.DiskBytes,
		Automatic: c.Automatic, DiskFull: c.DiskFull, LimitedBy: c.LimitedBy,
	}
}

func capacityOf(c *trivetpb.Capacity) Capacity {
	if c == nil {
		return Capacity{}
	}
	return Capacity{c.QuotaBytes, c.HistoryBytes, c.MemoryBytes, c.DiskBytes, c.Automatic, c.DiskFull, c.LimitedBy}
}

func (c Capacity) hash() uint64 {
	if c == (Capacity{}) {
		return 0
	}
	return mix(hashCapacity, c.QuotaBytes, c.HistoryBytes, c.MemoryBytes, c.DiskBytes, bit(c.Automatic)<<1|bit(c.DiskFull), textHash(c.LimitedBy))
}

// Quota returns the limit of Stats.Bytes; 0 for none. Stats.Quota may be lower.
func (s Settings) Quota() uint64 { return sizing.Least(s.QuotaBytes, s.Capacity.QuotaBytes) }

// HistoryLimit returns the effective limit of Stats.HistoryBytes.
func (s Settings) HistoryLimit() uint64 {
	return sizing.Least(MaxHistoryBytes, s.Capacity.HistoryBytes)
}

// quotaCause returns a suffix for a QUOTA_EXCEEDED message that names what limits the quota. It returns "" if
// the configured quota is the limit.
func (st *state) quotaCause(t totals) string {
	switch s := &st.settings; {
	case st.quota(t) < s.Quota():
		return fmt.Sprintf(", limited by the memory of the voters, of which jobs, TTLs and large values reserve %d bytes: delete keys, or provide more", st.reserve(t))
	case s.Quota() != s.QuotaBytes:
		return ", limited by " + s.Capacity.LimitedBy + ": delete keys, or provide more"
	}
	return ""
}

// scaled returns the limit of a table, reduced from full to fit the voters' memory if the quota is automatic.
func (st *state) scaled(full uint64) uint64 {
	if c := &st.settings.Capacity; c.Automatic {
		return sizing.Scale(full, c.MemoryBytes)
	}
	return full
}
