package dial

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"time"
)

type lookupFunc func(ctx context.Context, host string) ([]string, error)

// systemLookup returns at least one address of host, or an error.
func systemLookup(ctx context.Context, host string) (addrs []string, err error) {
	if runtime.GOOS == "linux" && net.DefaultResolver.Dial == nil {
		addrs, err = hedge(ctx, host, net.DefaultResolver.LookupHost, withoutFirstServer().LookupHost)
	} else { // resolv.conf may not list the name servers in use
		addrs, err = net.DefaultResolver.LookupHost(ctx, host)
	}
	if err == nil && len(addrs) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	return addrs, err
}

// hedge returns the result of primary, unless that is slow and backup finds addresses first.
func hedge(ctx context.Context, host string, primary, backup lookupFunc) ([]string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		addrs []string
		err   error
	}
	results := make(chan result, 2)
	go func() {
		addrs, err := primary(ctx, host)
		results <- result{addrs, err}
	}()
	defer time.AfterFunc(fallbackDelay, func() {
		if addrs, err := backup(ctx, host); err == nil {
			results <- result{addrs: addrs}
		}
	}).Stop()
	r := <-results
	return r.addrs, r.err
}

// withoutFirstServer returns a resolver that skips the first name server it would ask. By default, a resolver
// waits five seconds for the first server before it asks the next.
func withoutFirstServer() *net.Resolver {
	var once sync.Once
	var first string
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
		once.Do(func() { first = server })
		if server == first {
			return nil, errors.New("name server skipped")
		}
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
}
