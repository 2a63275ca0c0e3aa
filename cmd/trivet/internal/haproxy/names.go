package haproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

const (
	// lookUpWithin limits name resolution for a whole pool. lookUpEvery is the retry interval.
	lookUpWithin = time.Second
	lookUpEvery  = 10 * time.Second
)

// names caches resolved instance addresses, because HAProxy requires IP addresses.
type names struct {
	known map[string]string // IP:PORT by HOST:PORT
	again time.Time         // when to retry failed lookups
}

// lookUp returns each instance's IP:PORT by ID. The error covers lookups that failed in this call.
func (n *names) lookUp(ctx context.Context, instances map[string]instance) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookUpWithin)
	defer cancel()
	known := make(map[string]string, len(instances))
	addresses := make(map[string]string, len(instances))
	now := time.Now()
	var failed error
	for id, in := range instances {
		a, ok := n.known[in.Address]
		if !ok || a == "" && now.After(n.again) {
			var err error
			if a, err = lookUp(ctx, in.Address); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s at %s: %w", id, in.Address, err))
				n.again = now.Add(lookUpEvery)
			}
		}
		if known[in.Address] = a; a != "" {
			addresses[id] = a
		}
	}
	n.known = known
	return addresses, failed
}

func lookUp(ctx context.Context, address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("%q is not a port", port)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return "", err
	}
	// Prefer IPv4, because services often listen only on that.
	i := max(slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }), 0)
	return net.JoinHostPort(ips[i].Unmap().String(), port), nil
}
