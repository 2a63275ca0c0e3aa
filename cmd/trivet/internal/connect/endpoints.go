package connect

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/tlsconn"
)

// DefaultEndpoints are the addresses of the members of `trivet dev`.
var DefaultEndpoints = []string{"http://127.0.0.1:7071", "http://127.0.0.1:7072", "http://127.0.0.1:7073"}

// Flags holds the flags of every command that talks to a cluster.
type Flags struct {
	Credentials
	Cmd       *cobra.Command
	Endpoints []string
	Timeout   time.Duration
	JSON      bool
	// Logger receives the client's log. If it is nil, the log is discarded.
	Logger *slog.Logger
	// schemeless has the URLs of the endpoints that were given without a scheme.
	schemeless []string
}

func AddClusterFlags(cmd *cobra.Command) *Flags {
	f := AddConnectionFlags(cmd)
	cmd.Flags().BoolVar(&f.JSON, "json", false, "print JSON instead of text")
	return f
}

// AddConnectionFlags is like AddClusterFlags, but adds no --json flag.
func AddConnectionFlags(cmd *cobra.Command) *Flags {
	f := &Flags{Cmd: cmd}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringSliceVar(&f.Endpoints, "endpoints", DefaultEndpoints, "URLs of one or more cluster members")
	f.Credentials.addFlags(cmd)
	flags.DurationVar(&f.Timeout, "timeout", 5*time.Second, "request timeout, including retries")
	return f
}

// LoadCredentials reads the credential files that the flags name. Once it has succeeded, further calls do
// nothing.
func (f *Flags) LoadCredentials() error {
	if f.loaded {
		return nil
	}
	err := f.chooseToken(f.Cmd)
	if err == nil {
		err = f.load(f.Cmd.ErrOrStderr())
	}
	f.loaded = err == nil
	return cli.WithStatus(cli.ExitUsage, err)
}

// Check validates the flags, loads the credentials and completes f.Endpoints. If there are credentials but no
// endpoints are configured, it fails with ErrNoLocalCluster when the default endpoints refuse connections.
func (f *Flags) Check() error {
	if f.Timeout <= 0 {
		return cli.Failf(cli.ExitUsage, "--timeout must be positive")
	}
	if err := f.LoadCredentials(); err != nil {
		return err
	}
	if named := f.Credentials.Endpoints(); !f.Cmd.Flags().Changed("endpoints") && len(named) > 0 {
		f.Endpoints = named
	}
	// Credentials imply a secured cluster, so do not wait for trivet dev to start.
	if (f.Token != "" || f.TLS != nil) && UsesDefaultEndpoints(f.Cmd) && allRefuse(f.Endpoints) {
		return &cli.ExitError{Status: cli.ExitUnserved, Err: ErrNoLocalCluster}
	}
	for i, text := range f.Endpoints {
		if strings.TrimSpace(text) == "" {
			continue
		}
		urls, err := ParseEndpoints("--endpoints", []string{text})
		switch {
		case err != nil:
			return cli.WithStatus(cli.ExitUsage, err)
		case strings.Contains(text, "://"):
		case f.TLS != nil: // a CA or client certificate implies HTTPS
			f.Endpoints[i] = "https://" + strings.TrimPrefix(urls[0], "http://")
		default: // also without a token, because a child may have its own
			f.schemeless = append(f.schemeless, urls[0])
		}
	}
	f.policy = tlsconn.NewTokenPolicy(f.ClientEndpoints(), f.TLS)
	return nil
}

// ClientEndpoints returns the endpoints for a client, in this process or a child. It omits the http:// that Open
// adds to f.Endpoints, which would make the client send the token unencrypted.
func (f *Flags) ClientEndpoints() []string {
	endpoints := slices.Clone(f.Endpoints)
	for i, endpoint := range endpoints {
		if slices.Contains(f.schemeless, endpoint) {
			endpoints[i] = strings.TrimPrefix(endpoint, "http://")
		}
	}
	return endpoints
}

// APIPort is the default port of the HTTP API.
const APIPort = "7071"

// URLs checks the endpoints and returns them.
func (f *Flags) URLs() ([]string, error) {
	endpoints, err := ParseEndpoints("--endpoints", f.Endpoints)
	return endpoints, cli.WithStatus(cli.ExitUsage, err)
}

// ParseEndpoints returns the URLs in a flag's list. Superfluous commas are ignored.
func ParseEndpoints(flag string, typed []string) ([]string, error) {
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
		return nil, fmt.Errorf("%s is empty: expected URLs such as http://127.0.0.1:7071", flag)
	}
	return endpoints, nil
}

// Open returns a client whose calls are limited by --timeout, a context that is canceled by Ctrl-C or SIGTERM,
// and a function that releases both.
//
// discover enables sessions and the discovery of other members. A command that makes a single call needs
// neither: a user who names a member means that member, and a session would cost two more writes.
func (f *Flags) Open(cmd *cobra.Command, discover bool) (*client.Client, context.Context, func(), error) {
	if err := f.Check(); err != nil {
		return nil, nil, nil, err
	}
	urls, err := f.URLs()
	if err != nil {
		return nil, nil, nil, err
	}
	c, err := f.newClient(cmd.Context(), urls, discover)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, stop := Interruptible(cmd.Context())
	return c, ctx, func() {
		stop()
		c.Close()
	}, nil
}

func (f *Flags) newClient(ctx context.Context, urls []string, discover bool) (*client.Client, error) {
	f.Endpoints = urls
	cfg := client.Config{
		Endpoints:        f.ClientEndpoints(),
		Token:            f.Token,
		TLS:              f.TLS,
		Timeout:          f.Timeout,
		DisableDiscovery: !discover,
		DisableSessions:  !discover,
		Logger:           f.Logger,
	}
	if f.reloaded != nil {
		cfg.Token, cfg.TokenFile = "", f.tokenFile
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, cli.Failf(cli.ExitUsage, "%s", strings.TrimPrefix(err.Error(), "trivet: open: "))
	}
	return c, nil
}

// ErrNoLeader means that members are reachable but have no leader.
var ErrNoLeader = errors.New("no_leader: the cluster has no leader; a quorum of voters must be running (see trivet status)")

// Leaderless reports whether at least one member responds and none has a leader.
func (f *Flags) Leaderless(ctx context.Context) bool {
	responded := false
	for _, endpoint := range f.Endpoints {
		ask, cancel := context.WithTimeout(ctx, ResponseTimeout)
		var node NodeStatus
		err := NewRawClient(f.Credentials).GetJSON(ask, endpoint+"/v1/status", &node, http.StatusOK)
		cancel()
		if err == nil && node.Leader != "" {
			return false
		}
		responded = responded || err == nil
	}
	return responded
}

// WithNewIdentity returns a random idempotency key, which makes a single write safe to retry.
func WithNewIdentity() client.IdempotencyOption { return client.WithIdempotencyKey(rand.Text()) }

// Interruptible returns a context that is canceled by Ctrl-C or SIGTERM, so that an interrupted call can still report
// its outcome.
func Interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}
