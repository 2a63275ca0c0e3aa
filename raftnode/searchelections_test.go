package raftnode

import (
	"sync"
	"time"
)

// probeElections writes at each new leader, and then reads at once at the previous one, at those that still follow it,
// and at any other member that still believes that it leads. It starts these probes in the group until stop is called.
func (r *search) probeElections(probes *sync.WaitGroup) (stop func()) {
	set := func(f func(string)) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.onElected = f
	}
	latest := r.leader().ID()
	set(func(id string) {
		deposed := latest
		latest = id
		probes.Go(func() { r.probeElection(id, deposed) })
	})
	return func() { set(nil) }
}

func (r *search) probeElection(id, deposed string) {
	leader := r.node(id)
	if leader == nil {
		return
	}
	written := r.call(leader, put("elected", leader.ID()))
	if written.Problem != nil {
		return
	}
	var reads sync.WaitGroup
	defer reads.Wait()
	for _, n := range r.up() {
		if n != leader && (n.ID() == deposed || n.leaderID() == deposed || n.leads() != 0) {
			reads.Go(func() { r.checkReadIncludes(n, written.Revision) })
		}
	}
}

// checkReadIncludes fails the test if a linearizable read succeeds without a revision that was acknowledged.
func (r *search) checkReadIncludes(n *Node, revision uint64) {
	ctx, cancel := within(r.scaled(500 * time.Millisecond))
	defer cancel()
	if _, err := n.AwaitRead(ctx, ReadOptions{}); err == nil && n.store.Revision() < revision {
		r.violation("a linearizable read at %s saw revision %d, but %d was acknowledged", n.ID(), n.store.Revision(), revision)
	}
}
