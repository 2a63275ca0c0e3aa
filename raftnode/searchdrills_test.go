package raftnode

import (
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// A drill checks a promise about time or availability that holds only for a cluster without other faults. It runs before the bursts.
var drills = map[string]func(*search){
	"failover":              (*search).drillFailover,
	"stuck leader":          (*search).drillStuckLeader,
	"slow leader":           (*search).drillSlowLeader,
	"outage":                (*search).drillOutage,
	"absent member":         (*search).drillAbsentMember,
	"interrupted removal":   (*search).drillInterruptedRemoval,
	"interrupted promotion": (*search).drillInterruptedPromotion,
	"minority read":         (*search).drillMinorityRead,
	"rolling replacement":   (*search).drillRollingReplacement,
}

var drillNames = slices.Sorted(maps.Keys(drills))

func (r *search) runDrill() {
	r.note("drill: %s", r.drill)
	r.sleepUpTo(time.Second)
	drills[r.drill](r)
	r.note("repair")
	r.repair()
	r.powerOn()
	r.requireRepaired()
}

// inject applies one of the named burstFaults to members.
func (r *search) inject(ids []string, names ...string) {
	name := oneOf(r.rnd, names...)
	r.note("%s: %v", name, ids)
	for _, id := range ids {
		burstFaults[name](r, id)
	}
}

func (r *search) drillFailover() {
	leader := r.leader().ID()
	r.inject([]string{leader}, "power loss", "pause", "isolation")
	r.requireService(r.scaled(failoverTime), without(r.in(), leader)...)
}

// drillStuckLeader checks that a leader gives way if it sends heartbeats but does no work.
func (r *search) drillStuckLeader() {
	leader := r.leader().ID()
	others := without(r.in(), leader)
	r.inject([]string{leader}, "blocked logger", "blocked Raft loop", "blocked apply loop")
	r.powerOff(others[0]) // gives the leader something to log
	r.sleepUpTo(time.Second)
	r.powerOn()
	r.requireService(r.scaled(burstRecoveryTime), others...)
}

// drillSlowLeader checks that writes stop waiting for a slow disk, and that its member returns once the quorum needs it.
func (r *search) drillSlowLeader() {
	slow, delay := r.leader(), r.scaled(200*time.Millisecond)
	healthy := slow.otherVoters()
	r.delayDisk(slow.ID(), func() time.Duration { return delay })
	r.requireWithin(r.scaled(recoveryTime), "writes are faster than the slow disk", func() bool {
		return simPut(r.node(healthy[0]), "check", "v", delay/2) == nil
	})
	r.inject(healthy[:(r.voters-1)/2], "power loss")
	r.requireWithin(r.scaled(failoverTime), "the slow member no longer stands aside", func() bool { return slow.health.Verdict() == nil })
	// An election that needs its vote can take several rounds.
	r.requireWithin(r.scaled(recoveryTime), "the slow member is ready", func() bool { return len(slow.Ready(0)) == 0 })
}

// drillOutage checks that a lease survives an outage longer than its TTL, and then expires on time.
func (r *search) drillOutage() {
	ttl := r.scaled(4 * time.Second)
	lease := r.grant(r.leader(), ttl)
	require.NotZero(r.t, lease)
	r.inject(r.in(), "power loss", "pause", "blocked disk", "blocked disk")
	time.Sleep(ttl) // virtual
	r.sleepUpTo(oneOf(r.rnd, time.Second, 16*time.Second))
	r.note("repair")
	r.repair()
	r.powerOn()
	exists := func() bool {
		var p *trivetpb.Problem
		r.requireWithin(r.scaled(burstRecoveryTime), "a renewal gets a response", func() bool {
			p = r.renew(r.anyone(), lease)
			return p == nil || p.Code == trivetpb.Code_LEASE_NOT_FOUND
		})
		return p == nil
	}
	require.True(r.t, exists(), "the outage counted against the lease")
	time.Sleep(ttl + r.scaled(time.Second)) // virtual
	require.False(r.t, exists(), "the lease outlived its TTL")
}

// drillAbsentMember replaces voters while one is down, and then makes the quorum depend on that one.
func (r *search) drillAbsentMember() {
	voters := r.in()[:r.voters]
	absent := oneOf(r.rnd, voters...)
	r.inject([]string{absent}, "power loss")
	voters = without(voters, absent)
	for i := range 1 + r.rnd.Intn(2) {
		next := r.spare()
		r.admitVoter(next)
		r.retire(voters[i])
		voters[i] = next
	}
	r.converge()
	needed := r.voters / 2
	r.inject(voters[needed:], "power loss")
	r.start(absent)
	r.requireService(r.scaled(burstRecoveryTime), append(voters[:needed], absent)...)
}

// drillRollingReplacement replaces every voter in turn, under its own ID or another.
func (r *search) drillRollingReplacement() {
	for _, id := range r.in()[:r.voters] {
		next := oneOf(r.rnd, id, r.spare())
		r.retire(id)
		r.admitVoter(next)
	}
}

// drillInterruptedRemoval loses the leader while four voters become three. The survivors are a quorum before and after.
func (r *search) drillInterruptedRemoval() {
	r.resize(4, 0)
	id, change := oneOf(r.rnd, r.in()...), oneOf(r.rnd, "removal", "demotion")
	reached := []string{id}
	if r.rnd.Intn(3) == 0 {
		reached = slices.DeleteFunc(r.in(), func(string) bool { return r.rnd.Intn(2) == 0 })
	}
	r.note("%s of %s, which reaches %v", change, id, reached)
	if change == "removal" {
		r.setLeaving(id)
	}
	if leader := r.interruptChange(change, id, reached, r.scaled(100*time.Millisecond)); leader != "" {
		r.inject([]string{leader}, "power loss", "isolation")
		r.loseWrites(nil)
		r.requireService(r.scaled(burstRecoveryTime), without(without(r.in(), leader), id)...)
	}
	r.loseWrites(nil)
	r.repair()
	r.powerOn()
	if change == "removal" {
		r.retire(id)
	}
	r.assignRoles()
}

// drillInterruptedPromotion cuts off the leader and the replica that it promotes. They are half of the new voters, while the
// other two are a quorum of the old ones.
func (r *search) drillInterruptedPromotion() {
	r.resize(3, 1)
	leader, replica := r.leader(), r.in()[3]
	others := leader.otherVoters()
	r.note("promotion of %s, which reaches no other follower of %s", replica, leader.ID())
	r.isolate(leader.ID(), replica)
	server, _ := raftconf.ServerOf(leader.configuration(), replica)
	leader.raft.AddVoter(server.ID, server.Address, 0, 0) // as if PromoteMember had just passed its checks
	r.campaign(oneOf(r.rnd, others...))
	r.requireService(r.scaled(failoverTime), others...)
	r.sleepUpTo(time.Second)
	r.heal()
	r.requireRepaired()
	r.assignRoles()
}
