package raftnode

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/raftconf"
)

// drillMinorityRead cuts off a leader of five voters and one follower. That follower may reach one more member, whose ack
// must not count for one of the reasons in readindex/gather.go.
func (r *search) drillMinorityRead() {
	r.resize(5, min(1, len(r.ids)-5))
	leader := r.leader()
	term, voters := leader.leads(), leader.otherVoters()
	follower, majority := r.node(voters[0]), voters[1:]
	third, reason := majority[0], oneOf(r.rnd, "none", "later term", "demoted", "replaced")
	r.note("%s reaches its leader %s; the reason why the ack of %s must not count: %s", follower.ID(), leader.ID(), third, reason)
	partition := func(reachesThird bool) {
		r.net.Set(r.ids, func(from, to string) bool {
			bridge := reachesThird && (from == follower.ID() && to == third || from == third && to == follower.ID())
			return slices.Contains(majority, from) != slices.Contains(majority, to) && !bridge
		})
	}
	for range 3 { // the follower connects to the voters
		_, _ = simGet(follower, "end", r.scaled(time.Second))
	}
	partition(reason != "none")
	server, _ := raftconf.ServerOf(leader.configuration(), third)
	switch reason {
	case "later term":
		r.campaign(majority[1])
		r.requireService(r.scaled(failoverTime), majority...)
	case "demoted":
		r.blockRaft(follower.ID())             // so that it misses the change
		time.Sleep(r.scaled(time.Millisecond)) // virtual
		leader.raft.DemoteVoter(server.ID, 0, 0)
	case "replaced":
		if r.rnd.Intn(2) == 0 {
			r.blockRaft(follower.ID())
			time.Sleep(r.scaled(time.Millisecond)) // virtual
		}
		address, _, key := raftconf.SplitAddress(server.Address)
		leader.raft.AddVoter(server.ID, raftconf.ServerAddress(address, "f00d", key), 0, 0)
	}
	time.Sleep(r.scaled(20 * time.Millisecond)) // virtual
	if now, _ := raftconf.ServerOf(leader.configuration(), third); now != server || reason == "none" || reason == "later term" {
		ctx, cancel := within(r.scaled(100 * time.Millisecond))
		defer cancel()
		if proof, err := follower.reads.AwaitFresh(ctx); err == nil && proof.Term == term {
			r.violation("%s confirmed a read without a quorum", follower.ID())
		}
	}

	// The majority must overwrite the leader's change before the partition ends.
	partition(false)
	r.requireWithin(r.scaled(burstRecoveryTime), "the majority commits a write", func() bool {
		return simPut(r.node(majority[1]), "check", "v", r.scaled(time.Second)) == nil
	})
	r.repair()
	r.heal()
	r.requireRepaired()
	now, _ := raftconf.ServerOf(r.leader().configuration(), third)
	require.Equal(r.t, server, now)
	r.assignRoles()
}
