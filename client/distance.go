package client

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

// Zones are a millisecond or two apart, which is no more than the noise in an average latency. But
// noise only adds time. So a node is distant if even its fastest responses take longer than another
// node's typical ones. When the nearest node gets busy, its typical latency rises until the other
// zones share its load.

const (
	// distanceSlack is the smallest difference that counts as distance.
	distanceSlack = 250 * time.Microsecond
	// maxSkips is how many reads of one kind pass over a distant node before it is measured again.
	// dueForMeasure is not enough, because reads of the other kind reset it.
	maxSkips = 512
)

// A readKind separates reads whose latencies are not comparable: a linearizable read in the client's
// own zone takes as long as a weaker one in another.
type readKind uint8

const (
	confirmedRead readKind = iota
	localRead
	readKinds
)

func (f freshness) kind() readKind {
	if f.class == linearizable {
		return confirmedRead
	}
	return localRead
}

// distance holds a node's latencies for one kind of read, in nanoseconds; 0 if unknown. One of two
// concurrent updates may be lost.
type distance struct {
	// fastest is a minimum that rises slowly. typical is a moving average that discounts outliers.
	fastest, typical atomic.Int64
	// skips counts the reads that passed over the node since it was measured.
	skips atomic.Int64
}

func (d *distance) note(latency time.Duration) {
	took := max(int64(latency), 1)
	fastest, typical := cmp.Or(d.fastest.Load(), took), cmp.Or(d.typical.Load(), took)
	d.skips.Store(0)
	d.fastest.Store(min(took, fastest+(took-fastest)/64))
	d.typical.Store(typical + (min(took, 2*typical)-typical)/8)
}

// noteLate is called when a response is overdue. Until the next one, the node makes no other distant.
func (d *distance) noteLate() { d.typical.Store(0) }

// withoutDistant removes the distant nodes, unless they are due to be measured. At least one remains.
func withoutDistant(nodes []*node, kind readKind) []*node {
	var best *node
	var limit int64
	for _, n := range nodes {
		if typical := n.distance[kind].typical.Load(); typical > 0 && (best == nil || typical < limit) {
			best, limit = n, typical
		}
	}
	return slices.DeleteFunc(nodes, func(n *node) bool {
		d := &n.distance[kind]
		distant := best != nil && n != best && d.fastest.Load() > limit+int64(distanceSlack)
		return distant && d.skips.Add(1) <= maxSkips && !n.dueForMeasure()
	})
}
