package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/url"
	"runtime"
	"strconv"
	"time"
)

// servePprof serves profiles until end is called. The endpoint is unauthenticated, so the address must
// be loopback even on a secured member.
func servePprof(ctx context.Context, address string, log *slog.Logger) (end func(), err error) {
	if address == "" {
		runtime.MemProfileRate = 0 // nothing can read the heap profile, whose table takes 1 MiB
		return func() {}, nil
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("--pprof: %q is not HOST:PORT", address)
	}
	if onlyLoopback(ctx, host) != nil {
		return nil, fmt.Errorf("--pprof: %s is not a loopback address such as 127.0.0.1:6060; profiles are served without authentication", address)
	}
	ln, err := listen(ctx, "pprof", address, false)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index) // also serves named profiles; cmdline is deliberately not registered
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Guard against DNS rebinding.
		if u := (&url.URL{Host: r.Host}).Hostname(); u != "localhost" && net.ParseIP(u) == nil {
			http.Error(w, "the host must be an IP address or localhost", http.StatusMisdirectedRequest)
			return
		}
		mux.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(ln) }() // runs until end closes the server
	log.Info("serving pprof profiles", "url", "http://"+ln.Addr().String()+"/debug/pprof/")
	return func() { server.Close() }, nil
}

// NthPprof adds a zero-based member index to the port of address. Invalid addresses and port 0 are
// returned unchanged.
func NthPprof(address string, node int) string {
	host, port, err := net.SplitHostPort(address)
	if first, perr := strconv.Atoi(port); err == nil && perr == nil && first != 0 {
		return net.JoinHostPort(host, strconv.Itoa(first+node))
	}
	return address
}
