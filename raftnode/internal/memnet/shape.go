package memnet

import "time"

// Shape limits both directions of a host's links. Zero values mean no limit.
type Shape struct {
	// MTU, if set, makes a stream stall at its first write of more bytes, as TCP does when large packets are
	// dropped.
	MTU int
	// Rate is the bandwidth of each direction, in bytes per second. The host's streams share it by taking
	// turns.
	Rate int
}

// host is the state of one machine's network interface. It is guarded by Net.Mu.
type host struct {
	Shape
	frozen bool
	// busyUntil is when the outgoing and the incoming direction are free again.
	busyUntil [2]time.Time
}

func (h *host) isFrozen() bool { return h != nil && h.frozen }

func (n *Net) change(id string, f func(*host)) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.hosts[id] == nil {
		n.hosts[id] = new(host)
	}
	f(n.hosts[id])
	n.wake()
}

// Shape replaces the limits of a host's links.
func (n *Net) Shape(id string, s Shape) { n.change(id, func(h *host) { h.Shape = s }) }

// Freeze makes a host look like a stopped process: connections to it are established, but it neither reads nor writes.
func (n *Net) Freeze(id string, frozen bool) { n.change(id, func(h *host) { h.frozen = frozen }) }

// Silence makes a stream deliver nothing more in either direction, not even EOF.
func (c *Conn) Silence() {
	c.net.Mu.Lock()
	defer c.net.Mu.Unlock()
	c.r.silent, c.w.silent = true, true
}

// mute reports whether a pipe delivers nothing, because it is silenced or one of its hosts is frozen. Mu must
// be held.
func (n *Net) mute(p *pipe) bool {
	return p.silent || n.hosts[p.from].isFrozen() || n.hosts[p.to].isFrozen()
}

// turnsPerSecond is how often a busy link moves on to another stream.
const turnsPerSecond = 200

// carry schedules the next part of a write on the links of both hosts. It returns how many bytes arrive and
// when, or 0 bytes if the write exceeds an MTU. Mu must be held.
func (n *Net) carry(p *pipe, bytes int) (int, time.Time) {
	now, ends := time.Now(), [2]*host{n.hosts[p.from], n.hosts[p.to]}
	for _, h := range ends {
		if h != nil && h.MTU > 0 && bytes > h.MTU {
			return 0, now
		}
	}
	for _, h := range ends {
		if h != nil && h.Rate > 0 {
			bytes = min(bytes, max(1400, h.Rate/turnsPerSecond))
		}
	}
	due := now
	for direction, h := range ends {
		if h != nil && h.Rate > 0 {
			busy := &h.busyUntil[direction]
			*busy = later(*busy, now).Add(time.Duration(bytes) * time.Second / time.Duration(h.Rate))
			due = later(due, *busy)
		}
	}
	return bytes, due
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
