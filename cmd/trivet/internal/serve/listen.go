package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

// lookupTimeout limits the resolution of a listen address.
const lookupTimeout = 10 * time.Second

// addressInUseTimeout is how long to retry an address that is in use. A member that was just killed holds its ports while
// the kernel frees its memory.
const addressInUseTimeout = 500 * time.Millisecond

// listen opens a listener for a flag's address. Unless insecure is set, the address must be loopback, because
// an unsecured API or peer port gives anyone who reaches it full access to the cluster.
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
	for began := time.Now(); errors.Is(err, syscall.EADDRINUSE) && time.Since(began) < addressInUseTimeout && ctx.Err() == nil; {
		time.Sleep(addressInUseTimeout / 25)
		ln, err = new(net.ListenConfig).Listen(ctx, "tcp", address)
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("--%s: %s is in use by another process", flag, address)
	case err != nil:
		return nil, fmt.Errorf("--%s: %w", flag, err)
	}
	// Check the bound address too, because the name may have resolved differently this time.
	if !insecure && !isLoopback(ln.Addr()) {
		ln.Close()
		return nil, fmt.Errorf("--%s: %s %w", flag, address, notLoopbackError(ln.Addr().String()))
	}
	return ln, nil
}

// notLoopbackError returns the error for a non-loopback address.
func notLoopbackError(what string) error {
	return fmt.Errorf("is not a loopback address (%s): use --certs with a directory from trivet cert init, or --insecure to allow unauthenticated access", what)
}

// everywhere describes a wildcard address in error messages.
const everywhere = "all interfaces"

// onlyLoopback returns an error unless host resolves only to loopback addresses.
func onlyLoopback(ctx context.Context, host string) error {
	if host == "" {
		return notLoopbackError(everywhere)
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
			return notLoopbackError(everywhere)
		case !a.IP.IsLoopback():
			return notLoopbackError(a.String())
		}
	}
	return nil
}

func isLoopback(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// reachable returns the host of address with the port that ln is bound to, or "" if the host is empty or a
// wildcard.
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

// withHost replaces an empty or wildcard host with the placeholder HOST, for examples in error messages.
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
