package raftnode

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

// The limits follow a quorum, so the state can outgrow another member. That member drops out before it
// fails: it is not ready, and transfers and declines leadership, but still replicates and votes. It does
// so only while a quorum of other voters is ready and does not share its shortage.

// demand compares what a state needs of one resource with what a member has, in bytes.
type demand struct {
	needs, has uint64 // has is 0 if unknown
	resource   string
}

// exceeds reports whether the state needs more than the member has, by more than a margin.
func (d demand) exceeds(margin float64) bool {
	return d.has != 0 && float64(d.needs) > float64(d.has)*(1+margin)
}

// dropOutMargin keeps the smallest of similar members from dropping out when the quota is reached, and
// a member at its limit from dropping out repeatedly.
const dropOutMargin = 1.0 / 8

// demands returns what a state needs of a member, the most urgent first.
func demands(now *store.Stats, r *trivetpb.Resources) [3]demand {
	// Without an automatic quota, the operator has waived the formula's reserves.
	memory := demand{now.Bytes, sizing.Capacity(r.GetMemoryLimitBytes(), 0), "memory"}
	if !now.Settings.Capacity.Automatic {
		memory.has = 2 * min(memory.has, math.MaxInt64)
	}
	// Deleted values leave the history as other writes arrive, and need not keep a member out until then.
	room := demand{now.Bytes + min(now.HistoryBytes, now.ObsoleteBytes), r.GetDiskRoomBytes(), "free disk space"}
	full := demand{resource: room.resource}
	if r.GetDiskFull() {
		full.needs, full.has = max(room.needs, minLimitBytes), 1
	}
	return [...]demand{full, room, memory}
}

// shortage describes a resource that a member lacks and a quorum of ready voters has; "" if there is
// none. It calls voters only if the member lacks one.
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

// droppedOut returns why this member cannot hold the data; "" if it has not dropped out.
func (n *Node) droppedOut() string {
	if why := n.shortage.Load(); why != nil {
		return *why
	}
	return ""
}

// watchShortage runs until the member stops.
func (n *Node) watchShortage() {
	if n.cfg.Sizing == nil {
		return
	}
	for margin := dropOutMargin; ; {
		select {
		case <-time.After(capacityEvery):
		case <-n.ctx.Done():
			return
		}
		now := n.store.Stats()
		was, why := n.droppedOut(), shortage(&now, n.resources(), margin, func() []voterResources { return n.askVoters(n.ctx) })
		n.shortage.Store(&why)
		switch {
		case was == "" && why != "":
			margin = 0
			n.log.Warn("this member cannot hold the data and is not ready; give it more memory or disk space, or delete keys", "why", why)
		case was != "" && why == "":
			margin = dropOutMargin
			n.log.Info("this member serves again: it can hold the data, or the quorum needs it")
		}
		if why != "" && n.leads() != 0 {
			ctx, cancel := context.WithTimeout(n.ctx, 4*n.cfg.Timing.Election)
			if err := n.TransferLeadership(ctx, ""); err != nil {
				n.log.Warn("cannot give up leadership; will retry", "error", err)
			}
			cancel()
		}
	}
}

// checkPromotion refuses to make a voter of a member that cannot hold the data. It would add no fault
// tolerance, or would lower the quota below the live data.
func (n *Node) checkPromotion(ctx context.Context, id string) *trivetpb.Problem {
	if n.cfg.Sizing == nil {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	member := voterResources{id: id, Resources: n.askMember(ask, id).GetResources()}
	now, voters := n.store.Stats(), n.askVoters(ctx)
	if why := shortage(&now, member.Resources, dropOutMargin, func() []voterResources { return voters }); why != "" {
		return conflict("member %s remains a replica: %s", id, why)
	}
	before, after := n.capacityOn(voters).QuotaBytes, n.capacityOn(append(voters, member)).QuotaBytes
	if after != 0 && steady(before, after) < sizing.Least(before, max(now.Bytes, 1)) {
		return conflict("member %s remains a replica: its memory or disk would lower the quota to %d MiB, and the cluster holds %d MiB", id, after>>20, ceilMiB(now.Bytes))
	}
	return nil
}
