package haproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"trivet/internal/poolkeys"
)

const (
	// lookUpInterval is the interval at which a host name is resolved again, and lookUpTimeout limits each
	// lookup.
	lookUpInterval = 5 * time.Second
	lookUpTimeout  = 5 * time.Second
	// lookUpWait is how long lookUp waits for new names before it continues without them.
	lookUpWait = 100 * time.Millisecond
	// maxLookUps bounds the concurrent lookups of one pool.
	maxLookUps = 64
)

// names resolves instance addresses in the background, because HAProxy requires IP addresses. The
// zero value is ready for use.
type names struct {
	// lookUpIP replaces the default resolver in tests.
	lookUpIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	running  sync.WaitGroup
	turns    chan struct{}

	mu    sync.Mutex
	known map[nameKey]*name
	// changed is set if, since the last call of lookUp, a name's first lookup has ended or its address has
	// changed. failed joins the errors of the lookups that began to fail since then.
	changed bool
	failed  error
}

// nameKey identifies a lookup. It includes the instance's token, because a new instance with the same host name
// may have another IP address.
type nameKey struct {
	address string
	token   uint64
}

type name struct {
	// resolved is the last IP:PORT found. It is kept if a later lookup fails.
	resolved string
	// at is when the last lookup ended, or zero during the first.
	at              time.Time
	running, failed bool
}

// lookUp returns the IP:PORT of each instance that has one, by ID. The error covers lookups that have
// started to fail since the last call.
func (n *names) lookUp(ctx context.Context, instances map[string]poolkeys.Instance) (map[string]string, error) {
	addresses := make(map[string]string, len(instances))
	hosts := map[string]nameKey{}
	for id, in := range instances {
		if a, err := netip.ParseAddrPort(in.Address); err == nil && a.Port() != 0 {
			addresses[id] = netip.AddrPortFrom(a.Addr().Unmap(), a.Port()).String()
		} else {
			hosts[id] = nameKey{in.Address, in.Token}
		}
	}
	timeout := time.After(lookUpWait)
wait:
	for _, done := range n.start(ctx, hosts) {
		select {
		case <-done:
		case <-timeout:
			break wait
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, key := range hosts {
		if a := n.known[key].resolved; a != "" {
			addresses[id] = a
		}
	}
	failed := n.failed
	n.changed, n.failed = false, nil
	return addresses, failed
}

// start starts the lookups that are due. It returns a channel for each new name, which is closed when its first
// lookup ends.
func (n *names) start(ctx context.Context, hosts map[string]nameKey) (first []chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.turns == nil {
		n.turns = make(chan struct{}, maxLookUps)
	}
	known := make(map[nameKey]*name, len(hosts))
	for id, key := range hosts {
		done := make(chan struct{})
		entry := n.known[key]
		if entry == nil {
			entry, first = new(name), append(first, done)
		}
		if known[key] = entry; entry.running || time.Since(entry.at) < lookUpInterval {
			continue
		}
		entry.running = true
		previous := entry.resolved
		n.running.Go(func() {
			defer close(done)
			n.turns <- struct{}{}
			resolved, err := n.resolve(ctx, key.address, previous)
			<-n.turns
			n.mu.Lock()
			defer n.mu.Unlock()
			if err == nil {
				entry.resolved = resolved
			} else if !entry.failed {
				n.failed = errors.Join(n.failed, fmt.Errorf("%s at %s: %w", id, key.address, err))
			}
			n.changed = n.changed || entry.at.IsZero() || entry.resolved != previous
			entry.at, entry.running, entry.failed = time.Now(), false, err != nil
		})
	}
	n.known = known
	return first
}

// hasChanged reports whether lookUp may return different addresses than it did last time.
func (n *names) hasChanged() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

// resolving reports whether the result of the last lookUp may be incomplete: a name's first lookup is still
// running, or a lookup has produced a new result since.
func (n *names) resolving() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, entry := range n.known {
		if entry.at.IsZero() {
			return true
		}
	}
	return n.changed
}

// resolve returns an IP:PORT for HOST:PORT. It prefers previous, so that a name with several addresses
// stays in its slot.
func (n *names) resolve(ctx context.Context, address, previous string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	if a, err := netip.ParseAddrPort("0.0.0.0:" + port); err != nil || a.Port() == 0 {
		return "", fmt.Errorf("%q is not a port", port)
	}
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	lookUpIP := n.lookUpIP
	if lookUpIP == nil {
		lookUpIP = net.DefaultResolver.LookupNetIP
	}
	ips, err := lookUpIP(ctx, "ip", host)
	if err != nil {
		return "", err
	}
	join := func(ip netip.Addr) string { return net.JoinHostPort(ip.Unmap().String(), port) }
	if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return join(ip) == previous }) {
		return previous, nil
	}
	// Prefer IPv4, because services often listen only on that.
	return join(ips[max(slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }), 0)]), nil
}
