package capacity

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store"
)

const (
	// Interval is the time between two checks of the limits, and of this member's shortage.
	Interval = time.Second
	// minLimitBytes is the floor of the automatic history limit, and of a quota that free disk space imposes,
	// so that small writes such as locks still succeed.
	minLimitBytes = 1 << 20
	// smallHistoryBytes is the history limit for a member with 512 MiB of memory.
	smallHistoryBytes = 24 << 20
)

// The memory lowers a fixed quota only if that was set by a release with this rule, because a cluster may already
// hold more under an earlier one. The cause in store.Capacity.LimitedBy records for later leaders that the rule
// applies, so it ends with byMemory even while the free disk space lowers the quota further.
const (
	byMemory     = "the memory of the voters"
	thenByMemory = ", and then by " + byMemory
)

// voterResources is a voter's report of its memory, disk space and readiness. Resources is nil if the voter did
// not respond or reported none.
type voterResources struct {
	id string
	*trivetpb.Resources
	ready bool
}

// machine is a member's memory limit and disk size in bytes. 0 means no limit.
type machine struct{ memory, disk uint64 }

func machineOf(r *trivetpb.Resources) machine {
	if r.GetDiskSizeBytes() < sizing.MinDisk {
		return machine{memory: r.GetMemoryLimitBytes()}
	}
	return machine{r.MemoryLimitBytes, r.DiskSizeBytes}
}

// baseCapacity is the measure by which machines are ranked. It depends on neither the feature level nor the
// data, so a change of either cannot select a quorum with a lower quota.
func (m machine) baseCapacity() uint64 { return sizing.BaseCapacity(m.memory, m.disk) }

// largest sorts s by descending size, and returns at most its first n elements.
func largest[T any](s []T, n int, size func(T) uint64) []T {
	slices.SortStableFunc(s, func(a, b T) int { return cmp.Compare(size(b), size(a)) })
	return s[:min(n, len(s))]
}

// planCapacity returns the limits that fit the quorum of voters with the most resources. The remaining voters
// drop out if the state outgrows them (shortage.go).
func planCapacity(cfg Policy, now store.Stats, voters []voterResources) store.Capacity {
	return planAssuming(cfg, now, voters, false)
}

// plannedQuota returns the quota that the voters' resources would impose on the live data; 0 for none.
func plannedQuota(cfg Policy, now store.Stats, voters []voterResources) uint64 {
	now.Settings.Capacity, now.Settings.QuotaBytes = planCapacity(cfg, now, voters), 0
	return now.Quota()
}

// planDuringRestart is like planCapacity while an unresponsive voter is expected to return. Writes must fit the
// voters that respond, but the history does not shrink to fit a minority's disks, because discarded history
// cannot be recovered.
func planDuringRestart(cfg Policy, now store.Stats, voters []voterResources) store.Capacity {
	c := planCapacity(cfg, now, voters)
	kept := sizing.Least(now.Settings.Capacity.HistoryBytes, planAssuming(cfg, now, voters, true).HistoryBytes)
	c.HistoryBytes = max(c.HistoryBytes, kept)
	return c
}

func planAssuming(cfg Policy, now store.Stats, voters []voterResources, silentHaveRoom bool) store.Capacity {
	was := now.Settings.Capacity
	c := store.Capacity{Automatic: cfg.Automatic || cfg.Inherit && was.Automatic}
	quorum := len(voters)/2 + 1
	var machines []machine
	var usable []voterResources
	full := false
	for _, v := range voters {
		if v.Resources == nil { // assume the previous size: a restart must not change the limits
			machines = append(machines, machine{was.MemoryBytes, was.DiskBytes})
			if silentHaveRoom {
				usable = append(usable, v)
			}
			continue
		}
		machines = append(machines, machineOf(v.Resources))
		if full = full || v.DiskFull; !v.DiskFull {
			usable = append(usable, v)
		}
	}
	for _, m := range largest(machines, quorum, machine.baseCapacity) {
		c.MemoryBytes, c.DiskBytes = sizing.Least(c.MemoryBytes, m.memory), sizing.Least(c.DiskBytes, m.disk)
	}
	var room uint64
	var tightest string
	for _, v := range largest(usable, quorum, func(v voterResources) uint64 { return cmp.Or(v.GetDiskRoomBytes(), math.MaxUint64) }) {
		room, tightest = v.GetDiskRoomBytes(), v.id
	}
	c.DiskBytes = withHysteresis(was.DiskBytes, c.DiskBytes) // on ZFS, the size varies with other datasets
	c.DiskFull = full && len(usable) < quorum

	base, capacity := sizing.BaseCapacity(c.MemoryBytes, c.DiskBytes), now.CapacityOf(c.MemoryBytes, c.DiskBytes)
	lower := func(quota uint64, cause string) {
		if limit := sizing.Least(now.Settings.QuotaBytes, c.QuotaBytes); limit == 0 || quota < limit {
			c.QuotaBytes, c.LimitedBy = quota, cause
		}
	}
	if c.Automatic && c.MemoryBytes > 0 {
		empty := store.Stats{Settings: now.Settings} // without ReservedBytes, which the state machine subtracts itself
		lower(empty.CapacityOf(c.MemoryBytes, 0), byMemory)
	}
	if bounded := cfg.newQuota || was.Automatic || strings.HasSuffix(was.LimitedBy, byMemory); !c.Automatic && bounded && c.MemoryBytes > 0 {
		lower(sizing.MaxFixedQuota(c.MemoryBytes), byMemory)
	}
	if c.Automatic && c.DiskBytes > 0 {
		lower(now.CapacityOf(0, c.DiskBytes), "the disk size of the voters")
	}
	if room > 0 {
		// Reserve a fifth of the room for the history, counting at most half the disk, because with
		// compressible data the room can exceed the disk size. Also reserve what job attempts have added
		// (RetryBytes), which is outside the quota but needs disk space. For incompressible data, the quota
		// is thus at most 0.4 * (space - 192 MiB), where space is the free space plus the voter's own files.
		reserve := min(room, sizing.Least(room, c.DiskBytes/2)/5+now.RetryBytes)
		fits := withHysteresis(was.QuotaBytes, max(room-reserve, minLimitBytes))
		cause := "the free disk space of member " + tightest
		if fits == was.QuotaBytes {
			cause = strings.TrimSuffix(was.LimitedBy, thenByMemory)
		}
		if !c.Automatic && c.QuotaBytes != 0 && cause != byMemory {
			cause += thenByMemory
		}
		lower(fits, cause)
		base, capacity = min(base, fits), min(capacity, fits)
	}
	history := withHysteresis(was.HistoryBytes, planHistory(base, capacity, &now, voters))
	c.HistoryBytes = min(cmp.Or(cfg.HistoryBytes, history), store.MaxHistoryBytes)
	if room > 0 && c.HistoryBytes > room-min(room, now.Bytes) {
		c.HistoryBytes = min(c.HistoryBytes, history) // the configured limit does not fit on the disk
	}
	if c.DiskFull {
		c.HistoryBytes = min(c.HistoryBytes, minLimitBytes)
		if now.HistoryBytes <= minLimitBytes && now.ObsoleteBytes > 2*minLimitBytes {
			c.HistoryBytes = 1 // drop all history: even a few deletes can retain many large values
		}
	}
	return c
}

// planHistory returns the automatic history limit. Unlike the quota, it also fits a smaller machine that can
// hold at least half of the live data, because a shorter history stops no writes.
func planHistory(base, capacity uint64, now *store.Stats, voters []voterResources) uint64 {
	history := sizing.History(base, capacity, now.Bytes)
	for _, v := range voters {
		if was := now.Settings.Capacity.HistoryBytes; v.Resources == nil && was != 0 {
			history = min(history, max(was, smallHistoryBytes)) // the unresponsive voter must still fit the history when it returns
		} else if m := machineOf(v.Resources); now.CapacityOf(m.memory, m.disk) >= now.Bytes/2 {
			history = min(history, sizing.History(m.baseCapacity(), now.CapacityOf(m.memory, m.disk), now.Bytes))
		}
	}
	return max(history, minLimitBytes)
}

// withHysteresis returns the previous value if the next is within 1/32 of it, so that noise in a
// measurement causes no log entries.
func withHysteresis(previous, next uint64) uint64 {
	if max(previous, next)-min(previous, next) <= previous/32 {
		return previous
	}
	return next
}
