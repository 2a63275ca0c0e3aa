package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
)

// defaultEndpoints are the addresses of the nodes of `trivet dev`.
var defaultEndpoints = []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072", "http://127.0.0.1:7073"}

// clusterFlags holds the flags of every command that talks to a cluster.
type clusterFlags struct {
	credentials
	cmd       *cobra.Command
	endpoints []string
	timeout   time.Duration
	json      bool
}

func addClusterFlags(cmd *cobra.Command) *clusterFlags {
	f := addConnectionFlags(cmd)
	cmd.Flags().BoolVar(&f.json, "json", false, "print JSON instead of text")
	return f
}

// addConnectionFlags is addClusterFlags for commands without output of their own.
func addConnectionFlags(cmd *cobra.Command) *clusterFlags {
	f := &clusterFlags{cmd: cmd}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringSliceVar(&f.endpoints, "endpoints", defaultEndpoints, "URLs of nodes; any of them will do")
	f.credentials.addFlags(cmd)
	flags.DurationVar(&f.timeout, "timeout", 5*time.Second, "how long the cluster may take")
	return f
}

// loadCredentials reads the files that the flags name, the first time that it is called.
func (f *clusterFlags) loadCredentials() error {
	if f.loaded {
		return nil
	}
	err := f.chooseToken(f.cmd)
	if err == nil {
		err = f.load(f.cmd.ErrOrStderr())
	}
	f.loaded = err == nil
	return withStatus(exitUsage, err)
}

// check returns an error if the flags have invalid values. It reads the files that they name.
func (f *clusterFlags) check() error {
	if f.timeout <= 0 {
		return failf(exitUsage, "--timeout must be more than zero")
	}
	if err := f.loadCredentials(); err != nil {
		return err
	}
	if named := f.credentials.endpoints(); !f.cmd.Flags().Changed("endpoints") && len(named) > 0 {
		f.endpoints = named
	}
	// Who has a token or a CA means a closed cluster, and not a trivet dev that is about to start.
	if (f.token != "" || f.tls != nil) && namesNoNodes(f.cmd) && allRefuse(f.endpoints) {
		return &exitError{exitUnserved, errNobodyThere}
	}
	if f.tls != nil {
		for i, text := range f.endpoints { // who has the cluster's CA means HTTPS
			if text = strings.TrimSpace(text); text != "" && !strings.Contains(text, "://") {
				f.endpoints[i] = "https://" + withPort(text)
			}
		}
	}
	return nil
}

// withPort adds the API's port to a host that has none.
func withPort(host string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), apiPort)
}

// apiPort is the port of the API where none is named.
const apiPort = "7071"

// urls checks the endpoints and returns them.
func (f *clusterFlags) urls() ([]string, error) {
	endpoints, err := parseEndpoints("--endpoints", f.endpoints)
	return endpoints, withStatus(exitUsage, err)
}

// parseEndpoints returns the URLs in a flag's list. Superfluous commas are ignored.
func parseEndpoints(flag string, typed []string) ([]string, error) {
	var endpoints []string
	for _, text := range typed {
		if strings.TrimSpace(text) == "" {
			continue
		}
		e, err := client.ParseEndpoint(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %q: %w", flag, text, err)
		}
		endpoints = append(endpoints, e)
	}
	if len(endpoints) == 0 {
		return nil, fmt.Errorf("%s is empty: need URLs such as http://127.0.0.1:7071", flag)
	}
	return endpoints, nil
}

// apiCallPath matches the URL of an API call.
var apiCallPath = regexp.MustCompile(`/v1/(kv|batch|txn|watch|leases|locks|sessions|pools|snapshot|compact|cluster|status)(/|$)`)

// warnOfPaths warns if an endpoint is the URL of an API call, because the node would take each
// request for another one, and could write to a wrong key. It is only a warning, because a proxy
// may serve the API under any path.
func warnOfPaths(cmd *cobra.Command, to io.Writer) {
	endpoints, _ := cmd.Flags().GetStringSlice("endpoints") // nil if the command has no such flag
	for _, text := range endpoints {
		endpoint, err := client.ParseEndpoint(text)
		if err != nil {
			continue // the command that uses it reports the error
		}
		if u, err := url.Parse(endpoint); err == nil && apiCallPath.MatchString(u.Path) {
			fmt.Fprintf(to, "trivet: --endpoints: %s has the path %s, which is right for a proxy alone: a node's URL is %s://%s\n", endpoint, u.Path, u.Scheme, u.Host)
		}
	}
}

// open returns a client, a context that ends after the timeout or with a signal, and a function
// that releases both.
//
// discover lets the client find the other members. A single call does not need that, and a user who
// names a node means that node. It does not need a session either, which would cost two more
// writes.
func (f *clusterFlags) open(cmd *cobra.Command, discover bool) (*client.Client, context.Context, func(), error) {
	if err := f.check(); err != nil {
		return nil, nil, nil, err
	}
	urls, err := f.urls()
	if err != nil {
		return nil, nil, nil, err
	}
	f.endpoints = urls
	c, err := client.Open(cmd.Context(), client.Config{
		Endpoints:        f.endpoints,
		Token:            f.token,
		TLS:              f.tls,
		Timeout:          f.timeout,
		DisableDiscovery: !discover,
		DisableSessions:  !discover,
	})
	if err != nil {
		return nil, nil, nil, failf(exitUsage, "%s", strings.TrimPrefix(err.Error(), "trivet: open: "))
	}
	ctx, stop := interruptible(cmd.Context())
	return c, ctx, func() {
		stop()
		c.Close()
	}, nil
}

// errNoLeader is the reason if nodes answer but cannot serve.
var errNoLeader = errors.New("no_leader: the cluster has no leader; a majority of its members has to be up (trivet status shows them)")

// leaderless reports whether nodes answer and none of them knows a leader.
func (f *clusterFlags) leaderless(ctx context.Context) bool {
	answered := false
	for _, endpoint := range f.endpoints {
		ask, cancel := context.WithTimeout(ctx, answerTimeout)
		var node nodeStatus
		err := newRawClient(f.credentials).getJSON(ask, endpoint+"/v1/status", &node, http.StatusOK)
		cancel()
		if err == nil && node.Leader != "" {
			return false
		}
		answered = answered || err == nil
	}
	return answered
}

// withNewIdentity gives the only write of a command an identity. If a node hangs or its answer is
// lost, the write can be sent to another node, and is still applied only once.
func withNewIdentity() client.IdempotencyOption { return client.WithIdempotencyKey(rand.Text()) }

// interruptible returns a context that ends with Ctrl-C or SIGTERM, so that an interrupted call can
// still report its outcome.
func interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}

// withHangup returns the signals and SIGHUP, unless this process was started to ignore that, as by nohup. A
// handler would undo that, also for the processes that this one starts.
func withHangup(signals ...os.Signal) []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return signals
	}
	return append(signals, syscall.SIGHUP)
}
