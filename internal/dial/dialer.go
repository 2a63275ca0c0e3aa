package dial

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// fallbackDelay is how long to wait for a name server or an address before trying an alternative.
	fallbackDelay = 300 * time.Millisecond
	lookupTimeout = time.Minute
	// maxHosts bounds the names that a Dialer remembers.
	maxHosts = 1024
)

// Dialer opens connections. It is safe for concurrent use.
type Dialer struct {
	life    context.Context
	resolve lookupFunc
	connect func(ctx context.Context, network, address string) (net.Conn, error)

	mu      sync.Mutex
	lookups map[string]*lookup // the latest lookup of each host
	turns   map[string]int     // for each HOST:PORT, selects the address at which the next dial starts
}

// lookup is one resolution of a name. addrs and err are set before done is closed.
type lookup struct {
	previous []string
	done     chan struct{}
	addrs    []string
	err      error
}

func (l *lookup) running() bool {
	select {
	case <-l.done:
		return false
	default:
		return true
	}
}

// New returns a Dialer whose lookups are canceled when ctx is done.
func New(ctx context.Context) *Dialer {
	return &Dialer{life: ctx, resolve: systemLookup, connect: new(net.Dialer).DialContext, lookups: map[string]*lookup{}}
}

// DialContext is like net.Dialer.DialContext. Its errors are of type *net.OpError.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // connect reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.connect(ctx, network, address)
	}
	addrs, err := d.addresses(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return d.connectAny(ctx, network, d.rotate(address, addrs), port)
}

// rotate reorders addrs so that successive dials start at different addresses, because a hung process still
// accepts connections. It keeps the resolver's choice between IPv4 and IPv6, since the other family may not be
// routable.
func (d *Dialer) rotate(address string, addrs []string) []string {
	var starts []int
	for i, addr := range addrs {
		if strings.Contains(addr, ":") == strings.Contains(addrs[0], ":") {
			starts = append(starts, i)
		}
	}
	if len(starts) < 2 {
		return addrs
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.turns == nil || len(d.turns) >= maxHosts {
		d.turns = map[string]int{}
	}
	turn := d.turns[address] % len(starts)
	d.turns[address] = turn + 1
	return slices.Concat(addrs[starts[turn]:], addrs[:starts[turn]])
}

// Resolving reports whether dials to host are blocked on a name lookup, with no previous addresses to fall back
// on.
func (d *Dialer) Resolving(host string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.lookups[host]
	return l != nil && l.running() && l.previous == nil
}

func (d *Dialer) addresses(ctx context.Context, host string) ([]string, error) {
	l := d.startLookup(host)
	var slow <-chan time.Time
	if l.previous != nil {
		slow = time.After(fallbackDelay)
	}
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-slow:
		return l.previous, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "no response from the name server yet", UnwrapErr: ctx.Err(), IsTimeout: ctx.Err() == context.DeadlineExceeded}
	}
}

// startLookup returns the running lookup of host, and starts one if there is none.
func (d *Dialer) startLookup(host string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := &lookup{done: make(chan struct{})}
	switch last := d.lookups[host]; {
	case last != nil && last.running():
		return last
	case last != nil:
		l.previous = last.addrs
	case len(d.lookups) >= maxHosts:
		clear(d.lookups)
	}
	d.lookups[host] = l
	go func() {
		defer close(l.done)
		ctx, cancel := context.WithTimeout(d.life, lookupTimeout)
		defer cancel()
		l.addrs, l.err = d.resolve(ctx, host)
		if failure, ok := errors.AsType[*net.DNSError](l.err); ok && !failure.IsNotFound && l.previous != nil {
			l.addrs, l.err = l.previous, nil // the name server failed, so keep the previous addresses
		}
	}()
	return l
}

// connectAny returns the first connection to succeed, or else the first error. It dials the next address
// whenever an attempt fails or takes longer than fallbackDelay, without canceling earlier attempts.
func (d *Dialer) connectAny(ctx context.Context, network string, addrs []string, port string) (_ net.Conn, first error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	won, failed := make(chan net.Conn), make(chan error, len(addrs))
	returned := make(chan struct{})
	defer close(returned)
	for next, failures := 0, 0; failures < len(addrs); {
		var slow <-chan time.Time
		if next < len(addrs) {
			address := net.JoinHostPort(addrs[next], port)
			next, slow = next+1, time.After(fallbackDelay)
			go func() {
				conn, err := d.connect(ctx, network, address)
				if err != nil {
					failed <- err
					return
				}
				select {
				case won <- conn:
				case <-returned:
					conn.Close()
				}
			}()
		}
		select {
		case conn := <-won:
			return conn, nil
		case err := <-failed:
			first, failures = cmp.Or(first, err), failures+1
		case <-slow:
		}
	}
	return nil, first
}
