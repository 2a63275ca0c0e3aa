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

// servePprof serves the profiles of this process until end is called, for `go tool pprof`. The address must be of this
// machine alone, also on a node that is closed to strangers: the port asks nobody who they are.
func servePprof(ctx context.Context, address string, log *slog.Logger) (end func(), err error) {
	if address == "" {
		runtime.MemProfileRate = 0 // nobody could read the samples, whose table takes a MiB
		return func() {}, nil
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("--pprof: %q is not HOST:PORT", address)
	}
	if onlyLoopback(ctx, host) != nil {
		return nil, fmt.Errorf("--pprof: %s is no address of loopback, such as 127.0.0.1:6060; the port asks nobody who they are, so others must not reach it", address)
	}
	ln, err := listen(ctx, "pprof", address, false)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index) // the others by their names, without the command line
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A web page may have its own name lead here, and a browser would let it read the answer.
		if u := (&url.URL{Host: r.Host}).Hostname(); u != "localhost" && net.ParseIP(u) == nil {
			http.Error(w, "ask for this by an IP address, or localhost", http.StatusMisdirectedRequest)
			return
		}
		mux.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(ln) }() // it ends by end alone
	log.Info("profiled by go tool pprof", "url", "http://"+ln.Addr().String()+"/debug/pprof/")
	return func() { server.Close() }, nil
}

// NthPprof is the address for one of several nodes of a machine, from 0: the first has address, and the others have the ports
// after it. One that serve refuses is left as it is.
func NthPprof(address string, node int) string {
	host, port, err := net.SplitHostPort(address)
	if first, perr := strconv.Atoi(port); err == nil && perr == nil && first != 0 {
		return net.JoinHostPort(host, strconv.Itoa(first+node))
	}
	return address
}
