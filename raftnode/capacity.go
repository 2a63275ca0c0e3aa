package raftnode

import (
	"cmp"
	"context"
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
	// Quota selects whether Config.Quota is lowered to what the smallest voter can hold. It is
	// always lowered when disk space runs out.
	Quota QuotaMode
	// HistoryBytes limits the history, up to store.MaxHistoryBytes. 0 follows the smallest voter.
	HistoryBytes uint64
}

// QuotaMode selects how the quota is chosen.
type QuotaMode int

const (
	// QuotaDefault is QuotaAutomatic in a new cluster. One that was upgraded from a release without
	// automatic quotas keeps QuotaFixed, because its workload may need more than the formula allows.
	QuotaDefault QuotaMode = iota
	// QuotaAutomatic follows the smallest voter's memory limit and disk size.
	QuotaAutomatic
	// QuotaFixed uses Config.Quota.
	QuotaFixed
)

const (
	capacityEvery = time.Second
	// minLimitBytes is the least quota and history, so that a cluster can still coordinate.
	minLimitBytes = 1 << 20
)

// Upgraded reports whether the data directory was created by a release with fixed limits.
func (n *Node) Upgraded() bool { return !n.storage.sized }

// voterResources is a voter's report. Resources is nil if it did not respond.
type voterResources struct {
	id string
	*trivetpb.Resources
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
	ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
	defer cancel()
	ids := raftconf.Voters(n.configuration())
	voters := make([]voterResources, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { voters[i] = voterResources{id, n.askMember(ctx, id).GetResources()} })
	}
	wg.Wait()

	now, cfg := n.store.Stats(), *n.cfg.Sizing
	// Only the initial members of a cluster bootstrapped by this release or a later one have an origin.
	if cfg.Quota == QuotaDefault && (now.Settings.Capacity.Automatic || n.storage.origin != "") {
		cfg.Quota = QuotaAutomatic
	}
	return planCapacity(cfg, now, voters)
}

// planCapacity returns the limits for a state on the given voters.
func planCapacity(cfg Sizing, now store.Stats, voters []voterResources) store.Capacity {
	was := now.Settings.Capacity
	c := store.Capacity{Automatic: cfg.Quota == QuotaAutomatic}
	var room uint64
	var tightest string
	full, usable := 0, 0
	for _, v := range voters {
		r := v.Resources
		switch {
		case r == nil: // it may be the smallest, and must be able to catch up
			r = &trivetpb.Resources{MemoryLimitBytes: was.MemoryBytes, DiskSizeBytes: was.DiskBytes}
		case r.DiskFull: // a failure, which a quorum of the others tolerates
			full++
		default:
			usable++
			if least := sizing.Least(room, r.DiskRoomBytes); least != room {
				room, tightest = least, v.id
			}
		}
		c.MemoryBytes = sizing.Least(c.MemoryBytes, r.MemoryLimitBytes)
		if r.DiskSizeBytes >= sizing.MinDisk {
			c.DiskBytes = sizing.Least(c.DiskBytes, r.DiskSizeBytes)
		}
	}
	c.DiskBytes = steady(was.DiskBytes, c.DiskBytes) // on ZFS, the size varies with other datasets
	c.DiskFull = full > 0 && usable <= len(voters)/2

	capacity := sizing.Capacity(c.MemoryBytes, c.DiskBytes)
	lower := func(quota uint64, cause string) {
		if limit := sizing.Least(now.Settings.QuotaBytes, c.QuotaBytes); limit == 0 || quota < limit {
			c.QuotaBytes, c.LimitedBy = quota, cause
		}
	}
	if c.Automatic && c.MemoryBytes > 0 {
		lower(sizing.Capacity(c.MemoryBytes, 0), "the memory of the smallest voter")
	}
	if c.Automatic && c.DiskBytes > 0 {
		lower(sizing.Capacity(0, c.DiskBytes), "the disk size of the smallest voter")
	}
	if room > 0 {
		// A fifth of a snapshot's space is for the history. With compressible data, room can exceed the disk.
		reserve := sizing.Least(room, c.DiskBytes/2) / 5
		fits := steady(was.QuotaBytes, max(room-reserve, minLimitBytes))
		cause := "the free disk space of member " + tightest
		if fits == was.QuotaBytes {
			cause = was.LimitedBy
		}
		lower(fits, cause)
		capacity = min(capacity, fits)
	}
	history := steady(was.HistoryBytes, max(sizing.History(capacity, now.Bytes), minLimitBytes))
	c.HistoryBytes = min(cmp.Or(cfg.HistoryBytes, history), store.MaxHistoryBytes)
	if room > 0 && c.HistoryBytes > room-min(room, now.Bytes) {
		c.HistoryBytes = min(c.HistoryBytes, history) // an explicit limit does not fit on the disk
	}
	if c.DiskFull {
		c.HistoryBytes = min(c.HistoryBytes, minLimitBytes)
	}
	return c
}

// steady returns the previous value if the next is within 1/32 of it, so that noise in a
// measurement causes no log entries.
func steady(previous, next uint64) uint64 {
	if max(previous, next)-min(previous, next) <= previous/32 {
		return previous
	}
	return next
}
