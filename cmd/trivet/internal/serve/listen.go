package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

// lookupTimeout is the longest time for resolving a host name at the start.
const lookupTimeout = 10 * time.Second

// dyingTime is how long an address in use is tried again: a member that was killed a moment ago may still have it while
// the kernel frees its memory.
const dyingTime = 500 * time.Millisecond

// listen opens the listener that a flag names. Unless insecure is set, it refuses an address that
// other machines can reach: everyone who reaches the HTTP API can use it, and the peer port gives
// access to the whole cluster.
func listen(ctx context.Context, flag, address string, insecure bool) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return nil, fmt.Errorf("--%s: %q is not HOST:PORT", flag, address)
	}
	if !insecure {
		if err := onlyLoopback(ctx, host); err != nil {
			return nil, fmt.Errorf("--%s: %s %w", flag, address, err)
		}
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	for began := time.Now(); errors.Is(err, syscall.EADDRINUSE) && time.Since(began) < dyingTime && ctx.Err() == nil; {
		time.Sleep(dyingTime / 25)
		ln, err = new(net.ListenConfig).Listen(ctx, "tcp", address)
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("--%s: %s is in use by another process", flag, address)
	case err != nil:
		return nil, fmt.Errorf("--%s: %w", flag, err)
	}
	// This checks the actual address, because the name may resolve differently the second time.
	if !insecure && !isLoopback(ln.Addr()) {
		ln.Close()
		return nil, fmt.Errorf("--%s: %s %w", flag, address, beyondLoopback(ln.Addr().String()))
	}
	return ln, nil
}

// beyondLoopback is the error for an address that other machines can reach.
func beyondLoopback(what string) error {
	return fmt.Errorf("is not a loopback address (%s): use --certs with a directory from trivet cert init, or --insecure to allow unauthenticated access", what)
}

// everywhere is what a member without a host in its address listens on.
const everywhere = "all interfaces"

// onlyLoopback returns nil if only this machine can reach the host, otherwise the reason.
func onlyLoopback(ctx context.Context, host string) error {
	if host == "" {
		return beyondLoopback(everywhere)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return fmt.Errorf("cannot be resolved: %w", err)
	}
	for _, a := range addrs {
		switch {
		case a.IP.IsUnspecified():
			return beyondLoopback(everywhere)
		case !a.IP.IsLoopback():
			return beyondLoopback(a.String())
		}
	}
	return nil
}

func isLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// reachable returns the address that others can dial for a listener on address. It has the actual
// port. It is "" if address has no host.
func reachable(address string, ln net.Listener) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return ""
	}
	return net.JoinHostPort(host, portOf(ln))
}

// withHost returns an address in an example, with a word for the host if it has none.
func withHost(address string) string {
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return "HOST:" + port
	}
	return address
}

func portOf(ln net.Listener) string {
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}
