package raftnode

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftconf"
)

// A burst is a few faults that are milliseconds apart, on any number of members. Then all are repaired, and every member must
// serve again. Some bursts strike a membership change.

// burstFaults get a member, which may be down, and leave the repair to the caller.
var burstFaults = map[string]func(r *search, id string){
	"power loss":          func(r *search, id string) { r.powerOff(id) },
	"power cycle":         func(r *search, id string) { r.powerOff(id); r.powerOn() },
	"power cycle of all":  (*search).powerCycleAll,
	"pause":               (*search).pauseProcess,
	"blocked logger":      (*search).blockLogger,
	"blocked Raft loop":   (*search).blockRaft,
	"blocked apply loop":  (*search).blockApply,
	"blocked disk":        (*search).blockDisk,
	"isolation":           func(r *search, id string) { r.isolate(id) },
	"partition":           func(r *search, id string) { r.isolate(id, oneOf(r.rnd, r.in()...)) },
	"one-way cuts":        (*search).cutOneWay,
	"reset connections":   func(r *search, id string) { r.net.Crash(id) },
	"silent connections":  (*search).silenceSome,
	"resent entries":      (*search).resendEntries,
	"deposed leader":      (*search).depose,
	"campaign":            (*search).campaign,
	"rival campaigns":     (*search).rivalCampaigns,
	"handover":            (*search).handOverTo,
	"compaction":          (*search).compactLog,
	"uncommitted entries": (*search).strandEntries,
}

// burstFaultNames repeats the faults that change the leader.
var burstFaultNames = append(slices.Sorted(maps.Keys(burstFaults)), "power cycle", "pause", "campaign", "handover", "handover")

// runBursts runs bursts under a load of small requests and late messages.
func (r *search) runBursts() {
	ctx, cancel := context.WithCancel(context.Background())
	r.startChecked(2, r.scaled(200*time.Millisecond))
	defer r.stopChecked()
	defer r.stragglers(ctx, int64(r.seed)).Wait()
	defer r.background.Wait()
	defer r.repair()
	defer cancel()
	r.background.Go(func() { r.useCounter(ctx) })
	r.background.Go(func() { r.holdLeases(ctx) })
	r.background.Go(func() { r.useTTLs(ctx) })
	if r.upgraded && r.operation == "" {
		r.background.Go(func() { r.finalizeDuringBursts(ctx) })
	}
	if r.seed%8 == 5 || r.seed%8 == 6 {
		r.background.Go(func() { r.refuseAdditions(ctx) })
		r.background.Go(func() { r.expireTogether(ctx) })
	}
	// Watches and further writes spread the commit index, which hides some bugs, so half of the seeds run without them.
	if r.seed%2 == 0 {
		r.background.Go(func() { r.watchKeys(ctx) })
		r.background.Go(func() { r.changeOwners(ctx) })
		r.background.Go(func() { r.indexDocuments(ctx) })
		r.background.Go(func() { r.replaceJobs(ctx) })
	}

	// Half of the seeds use a few kinds of fault, which makes each combination of those likely.
	names := burstFaultNames
	if r.rnd.Intn(2) == 0 {
		names = []string{oneOf(r.rnd, names...), oneOf(r.rnd, names...), oneOf(r.rnd, names...), oneOf(r.rnd, names...)}
	}
	for range r.bursts {
		r.varyDelays()
		subject, complete := r.leader().ID(), func() {}
		if r.membership && r.rnd.Intn(2) == 0 {
			subject, complete = r.beginMemberChange()
		}
		r.burst(names, subject)
		complete()
		r.requireRepaired()
	}
	r.delayLinks(nil)
	for _, id := range r.ids {
		r.delaySyncs(id, 300*time.Microsecond)
	}
	r.awaitHistory()
}

func (r *search) burst(names []string, subject string) {
	const ms = time.Millisecond
	for range 1 + r.rnd.Intn(5) {
		name, id := oneOf(r.rnd, names...), oneOf(r.rnd, subject, oneOf(r.rnd, r.in()...))
		r.requireNoneStopped()
		r.keepDiskCopy(id)
		r.note("%s: %s", name, id)
		if name == "blocked disk" { // only a drill keeps it blocked, on all members at once
			r.stallDisk(id, never)
		} else {
			burstFaults[name](r, id)
		}
		if r.rnd.Intn(2) == 0 {
			r.sleepUpTo(oneOf(r.rnd, 2*ms, 20*ms, 80*ms))
		} else if id := r.awaitEvent(oneOf(r.rnd, voted, voted, elected, applying), r.scaled(100*ms)); id != "" {
			subject = id
		}
	}
	time.Sleep(r.scaled(oneOf(r.rnd, 10*ms, 50*ms, 200*ms, 900*ms))) // virtual
	r.note("repair")
	// The parts of a paused process resume in any order.
	for repairs := r.takeRepairs(); len(repairs) > 0; r.sleepUpTo(oneOf(r.rnd, ms, 30*ms)) {
		i := r.rnd.Intn(len(repairs))
		repairs[i]()
		repairs = slices.Delete(repairs, i, i+1)
	}
	r.heal()
	r.powerOn()
}

func (r *search) sleepUpTo(d time.Duration) {
	time.Sleep(time.Duration(r.rnd.Intn(int(r.scaled(d))))) // virtual
}

// varyDelays gives each disk and each direction of a link its own speed, so that members disagree for longer.
func (r *search) varyDelays() {
	const ms = time.Millisecond
	links := map[[2]string]time.Duration{}
	for _, from := range r.ids {
		r.delaySyncs(from, r.scaled(oneOf(r.rnd, ms/4, 2*ms, 15*ms)))
		for _, to := range r.ids {
			links[[2]string{from, to}] = r.scaled(oneOf(r.rnd, 0, 0, 2*ms, 20*ms))
		}
	}
	r.delayLinks(func(from, to string) time.Duration { return links[[2]string{from, to}] })
}

// attempt calls f in the background with a deadline, if the member runs.
func (r *search) attempt(id string, f func(context.Context, *Node)) (done <-chan struct{}) {
	ctx, cancel := within(r.scaled(time.Second))
	n, returned := r.node(id), make(chan struct{})
	r.background.Go(func() {
		defer close(returned)
		defer cancel()
		if n != nil {
			f(ctx, n)
		}
	})
	return returned
}

// powerCycleAll strikes when an acknowledged write is least likely to be on every disk.
func (r *search) powerCycleAll(string) {
	r.awaitEvent(acknowledged, r.writePause)
	r.powerOff(r.in()...)
	r.powerOn()
}

func (r *search) cutOneWay(id string) {
	r.net.Set(r.ids, func(from, to string) bool { return (from == id || to == id) && r.rnd.Intn(3) == 0 })
}

func (r *search) silenceSome(id string) {
	for _, c := range r.net.Streams(id) {
		if r.rnd.Intn(4) == 0 {
			c.Silence()
		}
	}
}

// resendEntries resets a member's connections while a write waits for the followers' disks.
func (r *search) resendEntries(id string) {
	for _, n := range r.up() {
		if n.leads() == 0 {
			r.stallDisk(n.ID(), r.scaled(150*time.Millisecond))
		}
	}
	r.attempt(id, func(_ context.Context, n *Node) { r.add(n) })
	r.sleepUpTo(50 * time.Millisecond)
	r.net.Crash(id)
}

// depose isolates a leader that has just served a read, and has another voter campaign before the leader can notice.
func (r *search) depose(id string) {
	n := r.node(id)
	if n == nil || n.leads() == 0 {
		return
	}
	r.attempt(id, func(ctx context.Context, n *Node) { _, _ = n.AwaitRead(ctx, ReadOptions{}) })
	r.sleepUpTo(20 * time.Millisecond)
	r.isolate(id)
	r.campaign(oneOf(r.rnd, without(r.in(), id)...))
}

// campaign makes a voter wrongly conclude that the leader is dead.
func (r *search) campaign(id string) {
	r.attempt(id, func(_ context.Context, n *Node) {
		if n.leads() == 0 && n.store.Index() >= n.storage.JoinedAt && raftconf.IsVoter(n.configuration(), id) {
			n.failover.CampaignNow(n.leaderID())
		}
	})
}

// rivalCampaigns starts two elections for one term. The first voter may restart between them.
func (r *search) rivalCampaigns(id string) {
	r.campaign(id)
	if voter := r.awaitEvent(voted, r.scaled(50*time.Millisecond)); voter != "" && r.rnd.Intn(2) == 0 {
		r.powerOff(voter)
		r.powerOn()
	}
	r.campaign(oneOf(r.rnd, without(r.in(), id)...))
}

func (r *search) handOverTo(id string) {
	for _, n := range r.up() {
		if n.leads() != 0 {
			to := id
			if to == n.ID() {
				to = ""
			}
			r.attempt(n.ID(), func(ctx context.Context, n *Node) { _ = n.transferLeadership(ctx, to) })
		}
	}
}

// compactLog takes a snapshot, and keeps at most two entries behind it.
func (r *search) compactLog(id string) {
	r.attempt(id, func(_ context.Context, n *Node) {
		if n.reloadRaft(func(c *raft.ReloadableConfig) { c.TrailingLogs = uint64(r.rnd.Intn(3)) }) == nil {
			n.raft.Snapshot()
		}
	})
}

// strandEntries leaves a leader with many entries that are never committed. Its successor compacts its own log.
func (r *search) strandEntries(id string) {
	if n := r.node(id); n == nil || n.leads() == 0 {
		return
	}
	r.isolate(id)
	r.attempt(id, func(_ context.Context, n *Node) {
		for range r.rnd.Intn(60) {
			n.raft.Apply([]byte{}, time.Millisecond) // it may commit after all, and no snapshot can end at a barrier
		}
	})
	r.sleepUpTo(100 * time.Millisecond)
	r.powerOff(id)
	r.heal()
	if next := r.awaitEvent(elected, r.scaled(time.Second)); next != "" {
		r.sleepUpTo(100 * time.Millisecond)
		r.compactLog(next)
	}
}
