package failover

import (
	"cmp"
	"time"
)

// A Kind is a class of requests with comparable latencies. They are tracked separately because, for example, a
// linearizable read in the client's zone takes as long as a weaker read in another zone.
type Kind uint8

const (
	ConfirmedRead Kind = iota
	LocalRead
	Write
	kinds
)

const (
	// A batch is late after lateFactor times the typical latency, but no sooner than MinLate. If it also takes
	// at least MinSlow, it adds to its node's slowness.
	lateFactor = 5
	MinLate    = 20 * time.Millisecond
	MinSlow    = 50 * time.Millisecond
	// maxSlowness is the slowness above which a node is avoided. Two slow responses among about twenty exceed
	// it.
	maxSlowness = 1.5
	// A first attempt counts as stalled after stallFactor times the typical latency, but no sooner than
	// MinStall.
	stallFactor = 10
	MinStall    = 200 * time.Millisecond
)

// latency describes a node's responses to one kind of request.
type latency struct {
	// fastest is a minimum that rises slowly, and typical an average that discounts outliers. Both
	// are 0 if unknown.
	fastest, typical time.Duration
	slowness         float64 // a decaying count of slow responses
	late             bool    // a response is overdue
	// While backoff is active, other nodes are preferred. remeasure spaces out the reads that are sent to a
	// distant or unmeasured node only to measure its latency.
	backoff, remeasure Backoff
}

// bestLatency returns the lowest typical latency of the responsive nodes, or 0.
func bestLatency(nodes []*Node, kind Kind) (best time.Duration) {
	for _, n := range nodes {
		if l := &n.latency[kind]; l.typical > 0 && !l.late && n.state == Ready {
			best = min(cmp.Or(best, l.typical), l.typical)
		}
	}
	return best
}

// Observe records the time to the first byte of a successful response. It reports whether the node
// is slow and a new connection might reach a faster member.
func (s *Set) Observe(n *Node, kind Kind, took time.Duration) (reconnect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &n.latency[kind]
	took, l.late = max(took, time.Microsecond), false
	l.fastest, l.typical = cmp.Or(l.fastest, took), cmp.Or(l.typical, took)
	expected := l.typical
	if kind != Write {
		expected = cmp.Or(bestLatency(s.all, kind), expected)
	}
	l.fastest = min(took, l.fastest+(took-l.fastest)/64)
	l.typical += (min(took, 2*l.typical) - l.typical) / 8
	l.slowness = max(l.slowness*31/32, 0.01)
	if took < max(MinSlow, lateFactor*expected) {
		return false
	}
	if l.slowness++; l.slowness <= maxSlowness {
		return false
	}
	l.backoff.Start(time.Now())
	return !s.direct(n)
}

// LateAfter returns how long a batch at the node may take before it is overdue.
func (s *Set) LateAfter(n *Node, kind Kind) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(MinLate, lateFactor*n.latency[kind].typical)
}

// Late records that a response from the node is overdue. Until the node responds again, its latency is ignored
// when deciding which other nodes are distant.
func (s *Set) Late(n *Node, kind Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n.latency[kind].late = true
}

// Timeout returns how long a short, repeatable request waits for its response after the given number
// of failed attempts. It is less than limit only while a retry is likely to do better.
func (s *Set) Timeout(n *Node, kind Kind, failed int, limit time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	typical := cmp.Or(n.latency[kind].typical, bestLatency(s.all, kind))
	switch {
	case n.shared && failed < sharedTries && typical > 0:
	case failed > 0, typical == 0, len(s.members) == 1, kind == Write && n == s.leader:
		return limit
	}
	return min(limit, max(MinStall, stallFactor*typical))
}

// TimedOut records that a shortened timeout expired. It raises the estimate, which would otherwise
// never learn that the whole cluster has become slower.
func (s *Set) TimedOut(n *Node, kind Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &n.latency[kind]
	l.typical = max(l.typical, time.Millisecond) * 5 / 4
}
