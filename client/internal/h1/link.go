package h1

import (
	"sync"
	"sync/atomic"
)

// A Link identifies a connection, so that it can be retired after a failure. A retired connection
// finishes its request, and is closed instead of being reused. A nil Link is valid and does nothing.
type Link struct {
	retired atomic.Bool
	group   atomic.Pointer[group] // nil before the first response
}

// group represents all connections that reach one member through one address, so that they can be retired
// together.
type group struct {
	member  string
	retired atomic.Bool
}

// Member returns the ID of the member that first responded over the connection, or "".
func (l *Link) Member() string {
	if l == nil || l.group.Load() == nil {
		return ""
	}
	return l.group.Load().member
}

// Retire prevents reuse of the connection.
func (l *Link) Retire() {
	if l != nil {
		l.retired.Store(true)
	}
}

// RetireGroup retires the connection and all others that reach the same member through the same address.
// Connections to other members behind the same load balancer are kept, because their replacements could reach
// the failed member.
func (l *Link) RetireGroup() {
	if l.Retire(); l != nil && l.group.Load() != nil {
		l.group.Load().retired.Store(true)
	}
}

func (l *Link) usable() bool {
	g := l.group.Load()
	return !l.retired.Load() && (g == nil || !g.retired.Load())
}

const maxGroups = 1024

// Groups tracks a client's connections by address and member, for Link.RetireGroup. The zero value is ready to
// use. It is safe for concurrent use.
type Groups struct {
	mu      sync.Mutex
	current map[[2]string]*group
}

// Join adds a connection to the group for an address and member, unless it already has a group.
func (gs *Groups) Join(l *Link, address, member string) {
	if l == nil || l.group.Load() != nil {
		return
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.current == nil || len(gs.current) >= maxGroups {
		gs.current = map[[2]string]*group{}
	}
	key := [2]string{address, member}
	if g := gs.current[key]; g == nil || g.retired.Load() {
		gs.current[key] = &group{member: member}
	}
	l.group.Store(gs.current[key])
}
