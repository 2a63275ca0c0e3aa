package client

import (
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// node is one address to send requests to.
type node struct {
	base *url.URL
	url  string // base as text
	// given is the URL that the node was configured or learned with. It differs from base if the node
	// has refused plain HTTP since.
	given *url.URL
	// avoidUntil is the time until which other nodes are preferred because this one failed, in
	// nanoseconds since members.start; 0 if it has not failed. failures counts the failures since
	// its last answer.
	avoidUntil atomic.Int64
	failures   atomic.Int32
	// silence is how long callers have waited in vain for the node since its last answer, in total,
	// in nanoseconds.
	silence atomic.Int64
	// http2 says whether the node speaks HTTP/2: see http2Proven.
	http2 atomic.Int64
	// health is the state of its health checks: see health.go.
	health health
	// load is how busy and how fast it is: see nearest.go.
	load
}

// members is all nodes that the client can ask.
type members struct {
	start time.Time
	// turn makes reads take turns over the nodes.
	turn atomic.Uint32

	mu sync.Mutex
	// endpoints are the configured nodes. known are the members that discovery found; nil before it
	// has.
	endpoints, known []*node
	// https has the addresses (HOST:PORT) that are known to speak HTTPS. No plain HTTP is sent there any
	// more, whatever URL a configuration or a member names.
	https map[string]bool
	// leader is the member that led when the cluster was last asked; nil if none is known.
	leader *node
	// learned is when known was set; zero for never.
	learned time.Time
	// timeline is the one that the members belong to; never nil.
	timeline atomic.Pointer[timeline]
	// near is how many nodes are near enough to take reads; see nearest.go.
	near atomic.Int32
	// stay is where batches of reads go for now.
	stay stay
}

func newMembers(endpoints []*url.URL) *members {
	m := &members{start: time.Now(), https: map[string]bool{}}
	m.timeline.Store(new(timeline))
	for _, u := range endpoints {
		m.endpoints = append(m.endpoints, m.newNode(u))
	}
	return m
}

func (m *members) newNode(u *url.URL) *node {
	return &node{base: u, url: u.String(), given: u, load: load{start: m.start}}
}

// Nodes can be closed one by one while they are in use: from then on they speak HTTPS, and refuse
// plain HTTP (https_required). So a client that was given http:// URLs changes to https://, for each
// node when it learns of it, and never back.

// useHTTPS is called when the node has refused plain HTTP. From now on its address is asked over TLS.
func (m *members) useHTTPS(n *node) {
	if n.base.Scheme == "https" {
		return // something in front of the node said so, and there is nothing to change
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.https[hostPort(n.base)] = true
	for _, list := range [][]*node{m.known, m.endpoints} {
		for i, n := range list {
			u := m.secured(n.base)
			if u == n.base {
				continue
			}
			next := find(m.known, u.String())
			if next == nil {
				next = find(m.endpoints, u.String())
			}
			if next == nil {
				next = m.newNode(u)
				next.given = n.given
			}
			if list[i] = next; m.leader == n {
				m.leader = next
			}
		}
	}
}

// secured returns the URL with https:// if its address is known to speak that, else u itself. The
// caller must hold mu.
func (m *members) secured(u *url.URL) *url.URL {
	if u.Scheme != "http" || !m.https[hostPort(u)] {
		return u
	}
	s := *u
	s.Scheme, s.Host = "https", hostPort(u)
	return &s
}

// hostPort returns the host and port of a URL. The port is there even if the URL leaves it out.
func hostPort(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Host
	case u.Scheme == "https":
		return net.JoinHostPort(u.Hostname(), "443")
	}
	return net.JoinHostPort(u.Hostname(), "80")
}

// avoidFor is how long other nodes are preferred to one that has failed. It doubles with each
// further failure, up to maxAvoidFor.
const (
	avoidFor    = time.Second
	maxAvoidFor = 30 * time.Second
)

func (m *members) avoid(n *node) {
	span := min(avoidFor<<min(n.failures.Add(1)-1, 10), maxAvoidFor)
	n.avoidUntil.Store(int64(time.Since(m.start) + span))
	m.mu.Lock()
	if m.leader == n {
		// Discovery must find out whether it still leads. Until then writes go to other nodes,
		// which pass them on to the leader.
		m.leader = nil
	}
	m.mu.Unlock()
}

// hangs records that a caller has waited this long for the node in vain. It returns true once the
// node has kept callers waiting, in total, for as long as a node may take to answer. One caller
// alone may have had too little time; but if no call has more, no call would ever try another node.
func (m *members) hangs(n *node, write bool, waited time.Duration) bool {
	return n.silence.Add(int64(waited)) > int64(m.timeoutFor(n, write, batchTimeout))
}

func (m *members) trust(n *node) {
	if n.avoidUntil.Load() != 0 {
		n.avoidUntil.Store(0)
		n.failures.Store(0)
	}
}

// silent reports whether every node failed when it was last asked.
func (m *members) silent() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	nodes := m.known
	if len(nodes) == 0 {
		nodes = m.endpoints
	}
	for _, n := range nodes {
		if n.failures.Load() == 0 {
			return false
		}
	}
	return true
}

// alone reports whether there is only one node.
func (m *members) alone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return max(len(m.known), len(m.endpoints)) < 2
}

// order returns all nodes in the order in which to ask them. The first is the leader for a write,
// and the one that pick returns for a read. Then come the members in turn, then the other
// endpoints, and last the nodes that failed a short while ago.
func (m *members) order(write bool) []*node { return m.orderStaying(write, false, confirmedRead) }

// orderStaying is order. With stays, a read may go to the node of the last such read (see stay).
func (m *members) orderStaying(write, stays bool, kind readKind) []*node {
	turn := int((m.turn.Add(1) - 1) % (1 << 30)) // must not overflow a 32-bit int below
	now := int64(time.Since(m.start))
	m.mu.Lock()
	defer m.mu.Unlock()
	order := make([]*node, 0, len(m.known)+len(m.endpoints))
	var avoided []*node
	add := func(n *node) {
		if n.avoidUntil.Load() > now {
			avoided = append(avoided, n)
		} else {
			order = append(order, n)
		}
	}
	first := m.leader
	if !write {
		first = m.pick(turn, now, stays, kind)
	}
	if first != nil {
		add(first)
	}
	for i := range m.known {
		if n := m.known[(turn+i)%len(m.known)]; n != first {
			add(n)
		}
	}
	for i := range m.endpoints {
		if n := m.endpoints[(turn+i)%len(m.endpoints)]; n != first && find(m.known, n.url) == nil {
			add(n)
		}
	}
	return append(order, avoided...)
}

// replace sets the members to what a node has told about the cluster. A node whose address was
// known before keeps what is known about it.
func (m *members) replace(addresses []*url.URL, healthy []bool, leader int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := make([]*node, 0, len(addresses))
	m.leader = nil
	for i, u := range addresses {
		u = m.secured(u)
		n := find(m.known, u.String())
		if n == nil {
			n = find(m.endpoints, u.String())
		}
		if n == nil {
			n = m.newNode(u)
		}
		if until := int64(time.Since(m.start) + avoidFor); !healthy[i] && n.avoidUntil.Load() < until {
			n.avoidUntil.Store(until)
		}
		known = append(known, n)
		if i == leader {
			m.leader = n
		}
	}
	m.known, m.learned = known, time.Now()
}

// scheme returns that of the first endpoint.
func (m *members) scheme() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.endpoints[0].base.Scheme
}

// age returns how long ago the members were learned, and whether the leader is known.
func (m *members) age() (age time.Duration, led bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.learned), m.leader != nil
}

// at returns the node of an address, a new one if the address is not known.
func (m *members) at(u *url.URL) *node {
	m.mu.Lock()
	defer m.mu.Unlock()
	u = m.secured(u)
	for _, list := range [][]*node{m.known, m.endpoints} {
		if n := find(list, u.String()); n != nil {
			return n
		}
	}
	return m.newNode(u)
}

func find(nodes []*node, url string) *node {
	for _, n := range nodes {
		if n.url == url {
			return n
		}
	}
	return nil
}
