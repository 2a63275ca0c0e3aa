package failover

import (
	"maps"
	"slices"
	"time"
)

// State is a node's health, as inferred from requests, probes and member lists.
type State int

const (
	Ready    State = iota
	NotReady       // the node responds, but cannot serve requests
	Silent         // the node does not respond
)

// The bounds of the pause between two probes of a node.
const MinProbePause, MaxProbePause = 250 * time.Millisecond, 2 * time.Second

// A Prober sends a Set's health checks. Its functions must time out by themselves.
type Prober struct {
	// Go runs a function in the background, or fails if the client is closed.
	Go func(func()) error
	// Probe returns the node's state, and the ID of the member that responded.
	Probe func(*Node) (State, string)
	// Unhealthy asks the node for the IDs of the members that it considers unhealthy. It returns none if the
	// node knows no leader.
	Unhealthy func(*Node) []string
}

type health struct {
	state   State
	changed time.Time // when the node last became ready or stopped being ready
	waits   map[*Wait]struct{}

	timer        *time.Timer // starts the next probe; nil if none is scheduled or running
	due, probed  time.Time
	failedProbes int // consecutive failed probes
}

func (h *health) setState(state State) {
	if (state == Ready) != (h.state == Ready) {
		h.changed, h.failedProbes = time.Now(), 0
	}
	h.state = state
}

// Responded records which member has responded at the node's address.
func (s *Set) Responded(n *Node, member string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if member != "" && member != n.member {
		n.member, n.shared = member, n.shared || n.member != ""
	}
}

// Succeeded records a successful request.
func (s *Set) Succeeded(n *Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.reached, n.failing = true, false
	n.setState(Ready)
}

// Failed records a failed request. Ready nodes are preferred to n until a probe or a request to n succeeds. If
// n was ready, its backoff also starts, which lowers its rank for a while.
func (s *Set) Failed(n *Node, state State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind := range n.latency {
		if n.state == Ready { // back off once per outage, not once per failed request
			n.latency[kind].backoff.Start(time.Now())
		}
	}
	n.failing = true
	n.setState(state)
	if s.leader == n {
		s.leader = nil
	}
	// If no advertised address has worked yet, they may all be unreachable. Mark them as not ready, so that
	// probes test them and calls do not.
	if slices.Contains(s.members, n) && !slices.ContainsFunc(s.members, func(m *Node) bool { return m.reached }) {
		for _, m := range s.members {
			m.setState(max(m.state, NotReady))
		}
	}
	if len(n.waits) > 0 {
		s.scheduleProbe(n, 0)
	}
}

// Doubt schedules an early probe of the node, unless it is the only node and has no waits. It is for a failure
// that may not be the node's fault.
func (s *Set) Doubt(n *Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) > 1 || len(n.waits) > 0 {
		s.scheduleProbe(n, 0)
	}
}

// A Wait is a watch or long poll in progress. Such a request is silent even at a healthy member, so probes must
// detect a failure of its node.
type Wait struct {
	// Member is the ID of the member that serves the request, if known.
	Member string
	// Every is the longest pause between probes.
	Every time.Duration
	// PatientAt, unless zero, is the time from which a single probe without a response no longer moves the
	// request; two consecutive probes must fail.
	PatientAt time.Time
	// Move makes the request fail over. It is called at most once, when the member cannot serve and another
	// member can. It must not block.
	Move func()
}

// Monitor probes the node until stop is called or the wait is moved.
func (s *Set) Monitor(n *Node, w *Wait) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.waits == nil {
		n.waits = map[*Wait]struct{}{}
	}
	n.waits[w] = struct{}{}
	s.scheduleProbe(n, w.Every)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(n.waits, w)
	}
}

// scheduleProbe schedules a probe of the node after delay, unless one is due earlier. It keeps a minimum pause
// after the previous probe, which grows while the node is not ready.
func (s *Set) scheduleProbe(n *Node, delay time.Duration) {
	pause := MinProbePause
	if n.state != Ready {
		pause = min(max(pause, n.probed.Sub(n.changed)/4), MaxProbePause)
	}
	delay = max(delay, time.Until(n.probed.Add(pause)))
	if due := time.Now().Add(delay); n.timer == nil || due.Before(n.due) && n.timer.Stop() {
		n.due, n.timer = due, time.AfterFunc(delay, func() { _ = s.prober.Go(func() { s.probe(n) }) })
	}
}

// probe checks the node's health, and moves its watches and long polls if their member has failed and another
// can serve them.
func (s *Set) probe(n *Node) {
	began := time.Now()
	state, member := s.prober.Probe(n)
	s.mu.Lock()
	if n.setState(state); state == Ready {
		n.reached = true
	} else {
		n.failedProbes++
	}
	// Members do not all learn of a new leader at once, so act on "not ready" only after a second failed probe.
	confirmed := n.failedProbes > 1
	waits, nodes := slices.Collect(maps.Keys(n.waits)), slices.Clone(s.all)
	s.mu.Unlock()

	moves := func(*Wait) bool { return false }
	switch {
	case state != Ready && len(waits) > 0 && s.anotherReady(n, nodes):
		moves = func(w *Wait) bool {
			return confirmed || state == Silent && (w.PatientAt.IsZero() || began.Before(w.PatientAt))
		}
	case state == Ready && member != "" && slices.ContainsFunc(waits, func(w *Wait) bool { return w.Member != "" && w.Member != member }):
		// A load balancer sent the probe to another member than the one that serves a wait. Ask the cluster
		// about the health of the serving member.
		unhealthy := s.prober.Unhealthy(n)
		moves = func(w *Wait) bool { return slices.Contains(unhealthy, w.Member) }
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	n.timer, n.probed = nil, time.Now()
	for w := range n.waits {
		switch {
		case moves(w):
			delete(n.waits, w)
			w.Move()
		case state == Ready:
			s.scheduleProbe(n, w.Every)
		default:
			s.scheduleProbe(n, 0)
		}
	}
}

// anotherReady probes the other nodes concurrently, until one is ready.
func (s *Set) anotherReady(than *Node, nodes []*Node) bool {
	states := make(chan State, len(nodes))
	for _, n := range nodes {
		if n == than || s.prober.Go(func() { state, _ := s.prober.Probe(n); states <- state }) != nil {
			states <- Silent
		}
	}
	return slices.ContainsFunc(nodes, func(*Node) bool { return <-states == Ready })
}
