package failover

import (
	"slices"
	"time"
)

const (
	// stickyPeriod is how long consecutive batches keep going to the same node among equally near ones. A member that
	// has just served a batch needs less CPU for the next than one that has been idle.
	stickyPeriod = 250 * time.Millisecond
	// distanceSlack is the latency difference up to which a node counts as equally near as the fastest.
	distanceSlack = 250 * time.Microsecond
	// sharedTries is the number of attempts per round at a shared node, which leads to several members. Each
	// uses another connection.
	sharedTries = 3
)

// Order returns the nodes to try in one round, best first. A shared node appears sharedTries times. Set batch
// if the first attempt will be reported to Observe.
func (s *Set) Order(kind Kind, batch bool) []*Node {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	order := append(make([]*Node, 0, len(s.all)), s.all...)
	slices.SortStableFunc(order, func(a, b *Node) int { return s.rank(a, kind, now) - s.rank(b, kind, now) })
	equal := 1
	for equal < len(order) && s.rank(order[equal], kind, now) == s.rank(order[0], kind, now) {
		equal++
	}
	turn := s.turn
	if equal > 1 {
		s.turn = (s.turn + 1) % (1 << 30)
	}
	if age := now.Sub(s.start); batch && age > stickyPeriod {
		turn = s.offset + int(age/stickyPeriod%(1<<30))
	}
	first := turn % equal
	if kind != Write {
		s.usable.Store(int32(equal))
		first = slices.Index(order, nearest(order[:equal], kind, turn, batch, now))
	}
	// Rotate the equally ranked nodes so that the chosen one is first. This spreads retries too.
	slices.Reverse(order[:first])
	slices.Reverse(order[first:equal])
	slices.Reverse(order[:equal])
	for _, n := range s.all {
		if n.state != Ready && len(s.all) > 1 {
			s.scheduleProbe(n, 0)
		}
		for i := 1; n.shared && i < sharedTries; i++ {
			order = append(order, n)
		}
	}
	return order
}

// rank returns the node's priority for a kind of request. Lower is better.
func (s *Set) rank(n *Node, kind Kind, now time.Time) int {
	switch {
	case n.state != Ready:
		return 3 + int(n.state)
	case kind == Write && n == s.leader:
		return 0 // even if the leader is slow, because other members would forward to it
	case s.fallback(n):
		return 3
	case n.latency[kind].backoff.Active(now):
		return 2
	}
	return 1
}

// nearest returns the least busy of the near nodes, or, for a batch, a distant or unmeasured node whose latency
// is due to be measured.
//
// The latency difference between zones is no larger than the noise in an average, but noise only adds time. So
// a node is distant if its fastest responses are slower than another node's typical ones. When the nearest node
// gets busy, its typical latency rises until other zones share its load.
func nearest(nodes []*Node, kind Kind, turn int, batch bool, now time.Time) *Node {
	best := bestLatency(nodes, kind)
	near := make([]*Node, 0, 8)
	for _, n := range nodes {
		l := &n.latency[kind]
		distant := best > 0 && min(l.fastest, l.typical) > best+distanceSlack
		if batch && (distant || best > 0 && l.typical == 0) && l.remeasure.Start(now) {
			return n
		}
		if !distant {
			near = append(near, n)
		}
	}
	choice := near[turn%len(near)]
	for i := range near {
		if n := near[(turn+i)%len(near)]; n.InFlight.Load() < choice.InFlight.Load() {
			choice = n
		}
	}
	return choice
}

// Readers returns how many nodes shared the best rank for the last read, at least one.
func (s *Set) Readers() int { return max(1, int(s.usable.Load())) }
