package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"syscall"
)

// ClusterFinder returns a raftnode.Config.FindClusters that asks the --join endpoints.
func ClusterFinder(endpoints []string, log *slog.Logger) func(context.Context) map[string]string {
	warned := map[string]bool{}
	return func(ctx context.Context) map[string]string {
		found := map[string]string{}
		var mu sync.Mutex
		var calls sync.WaitGroup
		for _, endpoint := range endpoints {
			calls.Go(func() {
				cluster, err := ClusterAt(ctx, endpoint)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case cluster != "":
					found[cluster] = "at " + endpoint
				case err != nil && !errors.Is(err, syscall.ECONNREFUSED) && !warned[endpoint]:
					warned[endpoint] = true
					log.Warn("cannot check a --join address for a running cluster", "endpoint", endpoint, "error", err)
				}
			})
		}
		calls.Wait()
		return found
	}
}

// ClusterAt returns the cluster ID that an endpoint reports, or "" if it reports none, as before bootstrap.
//
// The caller may be a member that has lost its credentials, so ClusterAt sends none and does not verify the
// server's certificate. A forged response can only prevent a bootstrap, because joining is authenticated.
func ClusterAt(ctx context.Context, endpoint string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/livez", nil)
	if err != nil {
		return "", err
	}
	transport := &http.Transport{DialContext: Dialer.DialContext, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	resp, err := transport.RoundTrip(req)
	if rest, secure := strings.CutPrefix(endpoint, "https://"); err != nil && secure {
		// A member that requires a client certificate still names its cluster when it refuses plain HTTP.
		return ClusterAt(ctx, "http://"+rest)
	} else if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	return resp.Header.Get("Trivet-Cluster"), nil
}
