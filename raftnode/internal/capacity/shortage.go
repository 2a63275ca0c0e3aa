package capacity

import (
	"fmt"
	"slices"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The limits fit only a quorum, so the state can outgrow a smaller member. That member drops out before it
// fails: it is not ready, and transfers and declines leadership, but still replicates and votes. It does so
// only while a quorum of other voters is ready and does not share its shortage.

// demand compares what a state needs of one resource with what a member has, in bytes.
type demand struct {
	needs, has uint64 // has is 0 if unknown
	resource   string
}

// exceeds reports whether the state needs more than the member has, by more than a margin.
func (d demand) exceeds(margin float64) bool {
	return d.has != 0 && float64(d.needs) > float64(d.has)*(1+margin)
}

// dropOutMargin is the fraction by which the state must exceed a member's resources before it drops out. It
// keeps the smallest of several similar members from dropping out when the quota is reached, and a member at
// its limit from flapping.
const dropOutMargin = 1.0 / 8

// demands returns what a state needs of a member, the most urgent first.
func demands(now *store.Stats, r *trivetpb.Resources) [3]demand {
	memory := demand{now.Bytes, now.CapacityOf(r.GetMemoryLimitBytes(), 0), "memory"}
	if !now.Settings.Capacity.Automatic { // with a fixed quota, the operator has waived the safety margins
		memory.has = sizing.MaxFixedQuota(r.GetMemoryLimitBytes())
	}
	// Count deleted values only up to the history's size. Any excess leaves the history as other writes arrive,
	// and should not keep a member out of service until then.
	room := demand{now.Bytes + min(now.HistoryBytes, now.ObsoleteBytes), r.GetDiskRoomBytes(), "free disk space"}
	full := demand{resource: room.resource}
	if r.GetDiskFull() {
		full.needs, full.has = max(room.needs, minLimitBytes), 1
	}
	return [...]demand{full, room, memory}
}

// shortage describes a resource that a member lacks although a quorum of ready voters has enough of it, or
// returns "". It calls the voters function only if the member lacks a resource.
func shortage(now *store.Stats, member *trivetpb.Resources, margin float64, voters func() []voterResources) string {
	for kind, d := range demands(now, member) {
		if !d.exceeds(margin) {
			continue
		}
		all, able := voters(), 0
		for _, v := range all {
			// A voter with a more urgent shortage may be dropping out at the same moment.
			its := demands(now, v.Resources)
			leaving := slices.ContainsFunc(its[:kind], func(d demand) bool { return d.exceeds(dropOutMargin) })
			if v.ready && !leaving && !its[kind].exceeds(0) {
				able++
			}
		}
		if able > len(all)/2 {
			return fmt.Sprintf("its %s is enough for %d MiB of data, and the cluster holds %d MiB", d.resource, d.has>>20, ceilMiB(d.needs))
		}
	}
	return ""
}

func ceilMiB(bytes uint64) uint64 { return (bytes + 1<<20 - 1) >> 20 }
