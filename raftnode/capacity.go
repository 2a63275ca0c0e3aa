package raftnode

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"trivet/internal/sizing"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
	"trivet/trivetpb"
)

// Sizing configures the limits that follow memory and disk space; see docs/sizing.md. The leader's
// Quota and HistoryBytes apply cluster-wide.
type Sizing struct {
	// MemoryBytes is the memory that the member may use; 0 if unknown.
	MemoryBytes uint64
	// Quota selects whether Config.Quota is lowered to what a quorum can hold. It is
	// always lowered when disk space runs out.
	Quota QuotaMode
	// HistoryBytes limits the history, up to store.MaxHistoryBytes. 0 follows the capacity.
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
	// QuotaFixed uses Config.Quota.
	QuotaFixed
)

const (
	capacityEvery = time.Second
	// minLimitBytes is the least quota and history, so that a cluster can still coordinate.
	minLimitBytes = 1 << 20
	// smallHistoryBytes is the history of a member with 512 MiB of memory.
	smallHistoryBytes = 24 << 20
)

// Upgraded reports whether the data directory was created by a release with fixed limits.
func (n *Node) Upgraded() bool { return !n.storage.sized }

// voterResources is a voter's report. Resources is nil if it did not respond.
type voterResources struct {
	id string
	*trivetpb.Resources
	ready bool
}

// askVoters returns the reports of all voters.
func (n *Node) askVoters(ctx context.Context) []voterResources {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	ids := raftconf.Voters(n.configuration())
	voters := make([]voterResources, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			r := n.askMember(ctx, id)
			voters[i] = voterResources{id, r.GetResources(), r != nil && len(r.NotReady) == 0}
		})
	}
	wg.Wait()
	return voters
}

// machine is a member's memory limit and disk size in bytes. 0 limits nothing.
type machine struct{ memory, disk uint64 }

func machineOf(r *trivetpb.Resources) machine {
	if r.GetDiskSizeBytes() < sizing.MinDisk {
		return machine{memory: r.GetMemoryLimitBytes()}
	}
	return machine{r.MemoryLimitBytes, r.DiskSizeBytes}
}

func (m machine) capacity() uint64 { return sizing.Capacity(m.memory, m.disk) }

// largest sorts s by descending size, and returns at most its first n elements.
func largest[T any](s []T, n int, size func(T) uint64) []T {
	slices.SortStableFunc(s, func(a, b T) int { return cmp.Compare(size(b), size(a)) })
	return s[:min(n, len(s))]
}

// keepCapacity replicates changes of the voters' capacity while this member leads. Without Sizing,
// it lifts the limits of earlier leaders, which would otherwise never change.
func (n *Node) keepCapacity() {
	for {
		select {
		case <-time.After(capacityEvery):
		case <-n.ctx.Done():
			return
		}
		lead := n.proposer.Leading()
		if lead == nil || n.store.Level() < store.LevelCapacity {
			continue
		}
		if c := n.measureCapacity(); c != n.store.Stats().Settings.Capacity {
			n.log.Info("changing the cluster's limits", "quota_bytes", sizing.Least(n.cfg.Quota, c.QuotaBytes), "limited_by", c.LimitedBy,
				"history_bytes", c.HistoryBytes, "disk_full", c.DiskFull)
			settings := n.cfg.settings()
			settings.Capacity = cmp.Or(c.Proto(), &trivetpb.Capacity{}) // nil would change nothing
			if err := n.proposeSettings(lead, settings); err != nil {
				n.log.Error("cannot change the cluster's limits", "error", err)
			}
		}
	}
}

// measureCapacity asks the voters for their resources and returns the limits that follow.
func (n *Node) measureCapacity() store.Capacity {
	if n.cfg.Sizing == nil {
		return store.Capacity{}
	}
	return n.capacityOn(n.askVoters(n.ctx))
}

// capacityOn is planCapacity with this member's Sizing and state.
func (n *Node) capacityOn(voters []voterResources) store.Capacity {
	now, cfg := n.store.Stats(), *n.cfg.Sizing
	// Only the initial members of a cluster bootstrapped by this release or a later one have an origin.
	if cfg.Quota == QuotaDefault && (now.Settings.Capacity.Automatic || n.storage.origin != "") {
		cfg.Quota = QuotaAutomatic
	}
	return planCapacity(cfg, now, voters)
}

// planCapacity returns the limits for a state on the largest quorum of the given voters. The others
// drop out if the state outgrows them (shortage.go).
func planCapacity(cfg Sizing, now store.Stats, voters []voterResources) store.Capacity {
	was := now.Settings.Capacity
	c := store.Capacity{Automatic: cfg.Quota == QuotaAutomatic}
	quorum := len(voters)/2 + 1
	var machines []machine
	var usable []voterResources
	full := false
	for _, v := range voters {
		if v.Resources == nil { // a restart must not change the limits
			machines = append(machines, machine{was.MemoryBytes, was.DiskBytes})
			continue
		}
		machines = append(machines, machineOf(v.Resources))
		if full = full || v.DiskFull; !v.DiskFull {
			usable = append(usable, v)
		}
	}
	for _, m := range largest(machines, quorum, machine.capacity) {
		c.MemoryBytes, c.DiskBytes = sizing.Least(c.MemoryBytes, m.memory), sizing.Least(c.DiskBytes, m.disk)
	}
	var room uint64
	var tightest string
	for _, v := range largest(usable, quorum, func(v voterResources) uint64 { return cmp.Or(v.DiskRoomBytes, math.MaxUint64) }) {
		room, tightest = v.DiskRoomBytes, v.id
	}
	c.DiskBytes = steady(was.DiskBytes, c.DiskBytes) // on ZFS, the size varies with other datasets
	c.DiskFull = full && len(usable) < quorum

	capacity := sizing.Capacity(c.MemoryBytes, c.DiskBytes)
	lower := func(quota uint64, cause string) {
		if limit := sizing.Least(now.Settings.QuotaBytes, c.QuotaBytes); limit == 0 || quota < limit {
			c.QuotaBytes, c.LimitedBy = quota, cause
		}
	}
	if c.Automatic && c.MemoryBytes > 0 {
		lower(sizing.Capacity(c.MemoryBytes, 0), "the memory of the voters")
	}
	if c.Automatic && c.DiskBytes > 0 {
		lower(sizing.Capacity(0, c.DiskBytes), "the disk size of the voters")
	}
	if room > 0 {
		// A fifth of a snapshot's space is for the history. With compressible data, room can exceed the disk.
		// Retries are outside the quota, but need space too.
		reserve := min(room, sizing.Least(room, c.DiskBytes/2)/5+now.RetryBytes)
		fits := steady(was.QuotaBytes, max(room-reserve, minLimitBytes))
		cause := "the free disk space of member " + tightest
		if fits == was.QuotaBytes {
			cause = was.LimitedBy
		}
		lower(fits, cause)
		capacity = min(capacity, fits)
	}
	history := steady(was.HistoryBytes, planHistory(capacity, &now, voters))
	c.HistoryBytes = min(cmp.Or(cfg.HistoryBytes, history), store.MaxHistoryBytes)
	if room > 0 && c.HistoryBytes > room-min(room, now.Bytes) {
		c.HistoryBytes = min(c.HistoryBytes, history) // an explicit limit does not fit on the disk
	}
	if c.DiskFull {
		c.HistoryBytes = min(c.HistoryBytes, minLimitBytes)
		if now.HistoryBytes <= minLimitBytes && now.ObsoleteBytes > 2*minLimitBytes {
			c.HistoryBytes = 1 // a few deletes can retain many large values
		}
	}
	return c
}

// planHistory returns the automatic history limit. Unlike the quota, it also fits a smaller machine that
// can hold the live data, because a shorter history stops no writes.
func planHistory(capacity uint64, now *store.Stats, voters []voterResources) uint64 {
	history := sizing.History(capacity, now.Bytes)
	for _, v := range voters {
		if was := now.Settings.Capacity.HistoryBytes; v.Resources == nil && was != 0 {
			history = min(history, max(was, smallHistoryBytes)) // it must be able to catch up
		} else if own := machineOf(v.Resources).capacity(); own >= now.Bytes/2 {
			history = min(history, sizing.History(own, now.Bytes))
		}
	}
	return max(history, minLimitBytes)
}

// steady returns the previous value if the next is within 1/32 of it, so that noise in a
// measurement causes no log entries.
func steady(previous, next uint64) uint64 {
	if max(previous, next)-min(previous, next) <= previous/32 {
		return previous
	}
	return next
}
