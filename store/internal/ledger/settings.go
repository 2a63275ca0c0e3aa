package ledger

import (
	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// Settings are the replicated limits that the state machine enforces.
type Settings struct {
	// HistoryMS and HistoryRevisions limit the retained history by age and length. A revision that exceeds
	// either is compacted. They are never 0.
	HistoryMS, HistoryRevisions uint64
	// QuotaBytes limits Stats.Bytes; 0 for no limit.
	QuotaBytes uint64
	// Level is the feature level (store/apply_level.go). It never decreases.
	Level uint64
	// Capacity may lower the limits; see Quota and HistoryLimit.
	Capacity Capacity
}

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

// MaxHistoryBytes limits the size of the retained history, in addition to the limits on its age and number of
// revisions. Without it, overwriting a 1 MB value 100 times a second would retain 30 GB over the default five
// minutes. It is part of the state machine and must never change.
const MaxHistoryBytes = 512 << 20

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

// CapacityOf is the inverse of Capacity.Proto.
func CapacityOf(c *trivetpb.Capacity) Capacity {
	if c == nil {
		return Capacity{}
	}
	return Capacity{c.QuotaBytes, c.HistoryBytes, c.MemoryBytes, c.DiskBytes, c.Automatic, c.DiskFull, c.LimitedBy}
}

// Hash returns c's part of the state hash, which is 0 for the zero value.
func (c Capacity) Hash() uint64 {
	if c == (Capacity{}) {
		return 0
	}
	return statehash.Mix(statehash.Capacity, c.QuotaBytes, c.HistoryBytes, c.MemoryBytes, c.DiskBytes, cast.Bit(c.Automatic)<<1|cast.Bit(c.DiskFull), statehash.OfText(c.LimitedBy))
}

// Quota returns the limit of Stats.Bytes; 0 for none. Stats.Quota may be lower.
func (s Settings) Quota() uint64 { return sizing.Least(s.QuotaBytes, s.Capacity.QuotaBytes) }

// HistoryLimit returns the effective limit of Stats.HistoryBytes.
func (s Settings) HistoryLimit() uint64 {
	return sizing.Least(MaxHistoryBytes, s.Capacity.HistoryBytes)
}

// Reserves reports whether the reserve can lower the quota.
func (s *Settings) Reserves() bool {
	return s.Level >= levels.Reserve && s.Capacity.Automatic && s.Capacity.MemoryBytes > 0
}

// QuotaAfterReserve returns Quota, lowered for the memory that the live data reserves.
func (s *Settings) QuotaAfterReserve(reserved uint64) uint64 {
	if !s.Reserves() {
		return s.Quota()
	}
	return sizing.Least(s.Quota(), sizing.Capacity(s.Capacity.MemoryBytes, 0, reserved))
}

// RestoreQuota returns the quota that limits a restore; 0 for none.
func (s Settings) RestoreQuota() uint64 {
	if s.Level >= levels.Restore {
		return 0
	}
	return s.Quota()
}

// Scaled returns the limit of a table, reduced from full to fit the voters' memory if the quota is automatic.
func (st *State) Scaled(full uint64) uint64 {
	if c := &st.Settings.Capacity; c.Automatic {
		return sizing.Scale(full, c.MemoryBytes)
	}
	return full
}
