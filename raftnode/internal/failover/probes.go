package failover

import (
	"fmt"
	"sync"
)

// leaderProbes records whether requests reach the leader. Heartbeats do not show that: they arrive
// on the leader's connections, while writes and reads leave on this member's. The probes are the
// periodic state comparisons.
type leaderProbes struct {
	mu        sync.Mutex
	succeeded bool   // set once a probe has succeeded since the member started
	term      uint64 // the term of the latest probe
	failures  int    // consecutive failures within that term
	err       error
}

// maxProbeFailures is the number of consecutive failures after which the leader counts as unreachable. One lost
// request must not take a member out of a load balancer.
const maxProbeFailures = 2

// ProbedLeader records the outcome of a request to the leader of a term.
func (f *Monitor) ProbedLeader(term uint64, err error) {
	p := &f.probes
	p.mu.Lock()
	if err == nil || term != p.term {
		p.failures = 0
	}
	if p.term, p.err = term, err; err == nil {
		p.succeeded = true
	} else {
		p.failures++
	}
	lost := p.failures == maxProbeFailures
	p.mu.Unlock()
	if err != nil {
		f.leaderLink.suspect()
	}
	if lost {
		f.cfg.Log.Warn("cannot reach the leader; writes and linearizable reads on this member fail", "error", err)
	}
}

// LeaderUnreachable returns why requests cannot be forwarded to the leader, or nil.
func (f *Monitor) LeaderUnreachable(leader string) error {
	if leader == f.cfg.ID {
		return nil
	}
	connected := f.liveness.isConnected(leader)
	p := &f.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.failures >= maxProbeFailures && p.term == f.member.CurrentTerm():
		return p.err
	case !p.succeeded && !connected: // otherwise a rolling restart could proceed before the first probe
		return fmt.Errorf("not connected to member %s yet", leader)
	}
	return nil
}
