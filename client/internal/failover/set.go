package failover

import (
	"cmp"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Node is an address to send requests to. It may lead to several members, through a load balancer
// or a name with several IP addresses.
type Node struct {
	Base *url.URL
	URL  string // Base as text
	// Given is the URL as configured or advertised. It differs from Base after UseHTTPS.
	Given *url.URL
	// InFlight counts the client's batches in flight at the node. HTTP2 records whether the node supports
	// HTTP/2; package client defines its values.
	InFlight atomic.Int32
	HTTP2    atomic.Int64
	// Cluster is the ID of the cluster that was last known at the address. It is nil until there is a sign of
	// one, and empty if the node is used without an ID. Only package client uses it.
	Cluster atomic.Pointer[string]

	// The rest is guarded by Set.mu.
	member  string // ID of the member that responded last
	shared  bool   // the address is known to lead to several members, as behind a load balancer
	reached bool   // a request or a probe has succeeded
	failing bool   // set by Failed and cleared by Succeeded
	latency [kinds]latency
	health
}

// A Set holds the nodes of one client. It is safe for concurrent use.
type Set struct {
	prober Prober
	start  time.Time
	offset int          // random, so that clients that started together read from different members
	usable atomic.Int32 // the result of Readers

	mu   sync.Mutex
	turn int
	// endpoints are configured, and members are discovered. all has both, without duplicates.
	endpoints, members, all []*Node
	leader                  *Node // nil if unknown
	discovered              time.Time
	https                   map[string]bool // the addresses (HOST:PORT) that UseHTTPS has switched
}

// NewSet returns a Set of at least one endpoint.
func NewSet(endpoints []*url.URL, prober Prober) *Set {
	s := &Set{prober: prober, start: time.Now(), offset: rand.IntN(1 << 16), https: map[string]bool{}}
	for _, u := range endpoints {
		s.endpoints = append(s.endpoints, s.add(u))
	}
	return s
}

// Endpoints returns the nodes of the endpoints, in their configured order.
func (s *Set) Endpoints() []*Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.endpoints)
}

// At returns the node of a URL, which need not be in the set.
func (s *Set) At(u *url.URL) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at(u)
}

func (s *Set) at(given *url.URL) *Node {
	u := *given
	if u.Scheme == "http" && s.https[HostPort(given)] {
		u.Scheme, u.Host = "https", HostPort(given)
	}
	text := u.String()
	if i := slices.IndexFunc(s.all, func(n *Node) bool { return n.URL == text }); i >= 0 {
		return s.all[i]
	}
	return &Node{Base: &u, URL: text, Given: given}
}

func (s *Set) add(u *url.URL) *Node {
	n := s.at(u)
	if !slices.Contains(s.all, n) {
		s.all = append(s.all, n)
	}
	return n
}

func (s *Set) prune() {
	s.all = slices.DeleteFunc(s.all, func(n *Node) bool {
		return !slices.Contains(s.members, n) && !slices.Contains(s.endpoints, n)
	})
}

// UseHTTPS permanently switches an address to TLS after it has refused plain HTTP. This lets
// operators secure a cluster member by member while it is in use.
func (s *Set) UseHTTPS(refused *Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.https[HostPort(refused.Base)] = true
	for _, list := range [][]*Node{s.members, s.endpoints} {
		for i, n := range list {
			if list[i] = s.add(n.Given); s.leader == n {
				s.leader = list[i]
			}
		}
	}
	s.prune()
}

// HostPort returns a URL's host and port, including a default port.
func HostPort(u *url.URL) string {
	port := "80"
	if u.Scheme == "https" {
		port = "443"
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
}

// Scheme returns the scheme of the first endpoint.
func (s *Set) Scheme() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endpoints[0].Base.Scheme
}

// A Member is an entry of a member list.
type Member struct {
	URL             *url.URL // nil if it is unknown
	Leader, Healthy bool
}

// maxKept limits the members that are retained while member lists are incomplete (see Replace).
const maxKept = 64

// Replace adopts the member list that source has reported.
func (s *Set) Replace(source *Node, members []Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader, s.discovered = nil, time.Now()
	// A member may lack the addresses of peers that it cannot reach. Such a list removes no node, unless more
	// than maxKept have accumulated.
	complete := !slices.ContainsFunc(members, func(m Member) bool { return m.URL == nil })
	if complete || len(s.members) > maxKept {
		s.members = nil
	}
	// Ignore the health in a list without a leader. An isolated member reports all others as unhealthy, and
	// believing it would send every request to it, including the next discovery.
	led := slices.ContainsFunc(members, func(m Member) bool { return m.Leader })
	if !led {
		source.setState(NotReady)
	}
	listed := map[*Node]bool{}
	for _, m := range members {
		if m.URL == nil {
			continue
		}
		n := s.add(m.URL)
		// If the list is complete, the node stays shared only if several members have its address. Otherwise a
		// member that replaces another at the same address would look like a load balancer forever.
		n.shared, listed[n] = listed[n] || n.shared && !complete, true
		if !slices.Contains(s.members, n) {
			s.members = append(s.members, n)
		}
		if m.Leader {
			s.leader = n
		} else if led && !m.Healthy {
			n.setState(max(n.state, NotReady))
		}
	}
	s.prune()
}

// Outdated reports whether the members should be discovered again.
func (s *Set) Outdated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	maxAge := 10 * time.Second
	if s.leader == nil {
		maxAge = 100 * time.Millisecond
	} else if l := &s.leader.latency[Write]; l.slowness > maxSlowness && l.backoff.Active(time.Now()) {
		maxAge = 500 * time.Millisecond // a slow leader may have transferred leadership
	}
	return time.Since(s.discovered) > maxAge
}

// Shared reports whether the node is known to lead to several members.
func (s *Set) Shared(n *Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return n.shared
}

// Direct reports whether the node is a member's advertised address and is not known to be shared. Every
// connection to it is then assumed to reach the same member.
func (s *Set) Direct(n *Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.direct(n)
}

func (s *Set) direct(n *Node) bool { return !n.shared && slices.Contains(s.members, n) }

// Down reports whether the last request outcome recorded for every node is a failure. Once members have been
// discovered, it ignores the endpoints that are not among them.
func (s *Set) Down() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(s.all, func(n *Node) bool { return !n.failing && !s.fallback(n) })
}

// Unreachable reports whether a fallback endpoint is ready, while all advertised addresses are silent and none
// has ever worked.
func (s *Set) Unreachable() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(s.members, func(n *Node) bool { return n.reached || n.state != Silent }) &&
		slices.ContainsFunc(s.all, func(n *Node) bool { return n.state == Ready && s.fallback(n) })
}

// fallback reports whether the node is a configured endpoint that is not among the discovered members, and so
// is used only if they fail.
func (s *Set) fallback(n *Node) bool { return len(s.members) > 0 && !slices.Contains(s.members, n) }
