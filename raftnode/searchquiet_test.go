package raftnode

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/raftconf"
)

// runQuietPhase lets one more event happen, after which no client writes. A write restarts whatever waits for the next
// entry, and so hides a lost wakeup. The cluster must serve reads and expire a lease by itself.
func (r *search) runQuietPhase() {
	ttl := r.scaled(time.Second)
	// With fewer voters, the others could not write without one.
	if len(raftconf.Voters(r.leader().configuration())) >= 3 && r.rnd.Intn(6) == 0 {
		r.catchUpFromSnapshot()
	} else {
		r.note("quiet phase: abandoning a lease")
		leaseWithKey(r.t, r.leader(), ttl, "abandoned")
		r.inject([]string{r.leader().ID()}, "handover", "power cycle", "power cycle of all")
	}
	r.background.Wait()

	r.requireWithin(r.scaled(burstRecoveryTime), "all members have applied the leader's log", func() bool {
		last := r.leader().raft.LastIndex()
		return !slices.ContainsFunc(r.up(), func(n *Node) bool { return n.store.Index() < last || n.store.Loading() })
	})
	for _, n := range r.up() {
		term := n.Term()
		if _, err := simGet(n, "abandoned", r.scaled(time.Second)); n.Term() == term {
			require.NoError(r.t, err, "%s has caught up, but serves no read\n%s", n.ID(), r.describe())
		}
	}
	r.requireWithin(ttl+r.scaled(failoverTime), "the abandoned lease has expired", func() bool {
		return !slices.ContainsFunc(r.up(), func(n *Node) bool {
			_, exists, _ := n.store.Get([]byte("abandoned"))
			return exists
		})
	})
}

func (r *search) catchUpFromSnapshot() {
	time.Sleep(10 * time.Second) // virtual: the load's leases expire, and the leader stops writing for them
	absent := oneOf(r.rnd, r.followers()...).ID()
	r.note("quiet phase: %s catches up from a snapshot", absent)
	r.powerOff(absent)
	r.fill("missed/", 5, 10)
	r.compactLog(r.leader().ID())
	time.Sleep(r.scaled(100 * time.Millisecond)) // virtual
	r.powerOn()
}
