package client

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// Reads go to the nearest nodes: those that answer almost as fast as the fastest, as measured.
// Spreading reads over several nodes leaves less work for each. Of two near nodes, taken in turn,
// the one with fewer requests of this client in flight gets the read. A node that slows down has
// more in flight, and so gets less.

const (
	// A node is near if it takes up to nearFactor times as long as the fastest, or up to nearSlack
	// longer. That includes all nodes of one region, whatever the noise between them.
	// distance.go then tells its zones apart.
	nearFactor = 3
	nearSlack  = 2 * time.Millisecond
	// maxLatencyAge is how long a measured latency is used at most. After that the node counts as
	// near until it has answered once more. A node that is not near gets one read after
	// remeasureAfter to measure it again, and then after twice as long each time that it is still
	// slow: a single slow answer is more often a pause, or the first one over a new connection,
	// than distance.
	maxLatencyAge  = time.Minute
	remeasureAfter = time.Second

	// If there is another node to ask, a node has readTimeoutFactor times as long as it usually
	// takes to answer a read, but at least minReadTimeout. So a node that hangs does not delay its
	// reads for longer.
	minReadTimeout    = 250 * time.Millisecond
	readTimeoutFactor = 20
)

// load is how busy and how fast a node is.
type load struct {
	// start is members.start.
	start time.Time
	// inFlight is how many batches of this client the node has.
	inFlight atomic.Int32
	// latency is a moving average of the time that the node takes for a batch of reads, in
	// nanoseconds; 0 if it was never measured. measured is when it last was, in nanoseconds since
	// start.
	latency, measured atomic.Int64
	// remeasure is how long after measured the node is measured again although it is slow, in
	// nanoseconds.
	remeasure atomic.Int64
	distance  [readKinds]distance
}

// noteLatency records how long the node took for a batch of reads. Of two concurrent calls one may
// be lost, which an average can bear.
func (l *load) noteLatency(d time.Duration) {
	now := int64(time.Since(l.start)) + 1
	average := l.latency.Load()
	if after := l.remeasure.Load(); average == 0 || now-l.measured.Load() > after {
		average = int64(d)
		l.remeasure.Store(min(max(2*after, int64(remeasureAfter)), int64(maxLatencyAge)))
	} else {
		average += (int64(d) - average) / 8
		l.remeasure.Store(int64(remeasureAfter))
	}
	l.latency.Store(max(average, 1))
	l.measured.Store(now)
}

// estimate returns how long the node will probably take; 0 if that is not known.
func (l *load) estimate() time.Duration {
	if int64(time.Since(l.start))-l.measured.Load() > int64(maxLatencyAge) {
		return 0
	}
	return time.Duration(l.latency.Load())
}

// dueForMeasure reports whether the node should get a read to find out whether it is still slow.
func (l *load) dueForMeasure() bool {
	return int64(time.Since(l.start))-l.measured.Load() > l.remeasure.Load()
}

// pick returns the node for a read; nil if every node has failed lately. The caller must hold mu.
func (m *members) pick(turn int, now int64, stays bool, kind readKind) *node {
	nodes := m.known
	if len(nodes) == 0 {
		nodes = m.endpoints
	}
	var well [maxCandidates]*node
	var estimates [maxCandidates]time.Duration
	n, best := 0, time.Duration(0)
	for _, candidate := range nodes {
		if candidate.avoidUntil.Load() > now || n == maxCandidates {
			continue
		}
		e := candidate.estimate()
		well[n], estimates[n] = candidate, e
		n++
		if e > 0 && (best == 0 || e < best) {
			best = e
		}
	}
	limit := max(nearFactor*best, best+nearSlack)
	near := 0
	for i, candidate := range well[:n] {
		if estimates[i] <= limit || candidate.dueForMeasure() {
			well[near] = candidate
			near++
		}
	}
	m.near.Store(int32(near))
	if near == 0 {
		return nil
	}
	near = len(withoutDistant(well[:near], kind))
	first, second := well[turn%near], well[(turn+1)%near]
	if second.inFlight.Load() < first.inFlight.Load() {
		first = second
	}
	// A stay at a far node would keep a near one from being measured.
	if stays && !slices.Contains(estimates[:n], 0) {
		return m.stay.choose(first, well[:near], now)
	}
	return first
}

// stay keeps batches of reads that follow each other at one node for a while. A node that has just served a batch serves the next one
// with less work than one that has slept meanwhile, and a client with one batch in flight gains nothing from other nodes.
type stay struct {
	at    *node
	until int64 // in nanoseconds since members.start
}

// maxStay is the longest stay. Each is shorter by chance, so that clients that began together do not move together, and no longer than
// the client is old, so that short-lived ones do not all read from the first node.
const maxStay = 500 * time.Millisecond

// choose returns the node of the stay if that is near and has nothing of this client in flight. Otherwise it returns next, where a new
// stay begins if the last one is over.
func (s *stay) choose(next *node, near []*node, now int64) *node {
	if now >= s.until || !slices.Contains(near, s.at) {
		s.at, s.until = next, now+rand.Int64N(min(now, int64(maxStay))+1)
	}
	if s.at.inFlight.Load() > 0 {
		return next
	}
	return s.at
}

// maxCandidates is how many nodes pick considers; clusters have about five members.
const maxCandidates = 16

// batchNodes returns how many nodes accept batches: one for writes (the leader), the near ones for
// reads.
func (m *members) batchNodes(write bool) int {
	if write {
		return 1
	}
	return max(1, int(m.near.Load()))
}

// timeoutFor returns how long a node may take over a batch that may be sent elsewhere. In the first
// round a read waits less if there is another node, because a node that takes much longer than
// usual probably hangs.
func (m *members) timeoutFor(n *node, write bool, timeout time.Duration) time.Duration {
	if write || timeout > batchTimeout || m.near.Load() < 2 {
		return timeout
	}
	if e := n.estimate(); e > 0 {
		return min(timeout, max(minReadTimeout, readTimeoutFactor*e))
	}
	return timeout
}
