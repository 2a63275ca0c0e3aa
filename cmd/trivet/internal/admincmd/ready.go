package admincmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/certs"
)

// readyFlags holds the flags of ready.
type readyFlags struct {
	*connect.Flags
	api string
	// tlsCert is the file with the certificate that the local member serves.
	tlsCert string
	wait    time.Duration
	maxLag  uint64
	// container is the --container flag, which the container image's health check passes.
	container bool
}

// NewReady returns the ready command.
func NewReady() *cobra.Command {
	f := &readyFlags{}
	cmd := &cobra.Command{
		Use:   "ready",
		Short: "Check or wait for member readiness",
		Long: `Check whether the local member is ready: it has a leader, has caught up and is
not shutting down. If not, print the reasons to standard error and exit with
status 1. Use this as a container health check or between the steps of a rolling
upgrade.

--api or TRIVET_API selects the local member. With --endpoints, or an endpoints
file in --certs, all listed members must be ready.`,
		Example: `  systemctl restart trivet && trivet ready --wait 60s
  trivet ready --endpoints http://10.0.0.1:7071,http://10.0.0.2:7071`,
		Args: cli.Takes(0, 0),
	}
	f.Flags = connect.AddConnectionFlags(cmd)
	cmd.Flags().StringVar(&f.api, "api", "127.0.0.1:"+connect.APIPort, "the local member's --api address")
	cmd.Flags().StringVar(&f.tlsCert, "tls-cert", "", "the local member's --tls-cert file, whose certificate is then trusted")
	cmd.Flags().DurationVar(&f.wait, "wait", 0, "maximum time to wait for readiness")
	cmd.Flags().Uint64Var(&f.maxLag, "max-lag", 0, "maximum lag in committed log entries (default: the member's limit, 1000)")
	cmd.Flags().BoolVar(&f.container, "container", false, "succeed at once if process 1 is a trivet command that runs no member, such as backup run")
	cli.NotFromEnv(cmd, "container")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		if f.container {
			if commandLine, err := os.ReadFile("/proc/1/cmdline"); err == nil && runsNoMember(string(commandLine)) {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "this container runs no member")
				return err
			}
		}
		nodes, err := f.nodes()
		if err != nil {
			return err
		}
		if f.wait < 0 || f.Timeout <= 0 {
			return cli.Failf(cli.ExitUsage, "--wait must not be negative, and --timeout must be positive")
		}
		ctx, stop := connect.Interruptible(cmd.Context())
		defer stop()
		path := "/readyz"
		if f.maxLag > 0 {
			path += "?max_lag=" + strconv.FormatUint(f.maxLag, 10)
		}
		why := awaitReady(ctx, connect.NewRawClient(f.Credentials), nodes, path, f.wait, f.Timeout, func(why string) {
			fmt.Fprintln(cmd.ErrOrStderr(), "waiting: "+why)
		})
		if why != "" {
			return cli.Failf(cli.ExitNo, "%s", why)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "ready")
		return err
	})
	return cmd
}

// runsNoMember reports whether a command line from /proc is a trivet command other than serve and dev. The
// command line may begin with an init process, as with docker run --init.
func runsNoMember(commandLine string) bool {
	args := strings.Split(commandLine, "\x00")
	if len(args) > 2 && args[1] == "--" {
		args = args[2:]
	}
	isTrivet := args[0] == "trivet" || args[0] == "/usr/bin/trivet" // in a later argument, "trivet" may be a user name
	return isTrivet && !slices.Contains(args, "serve") && !slices.Contains(args, "dev")
}

// nodes returns the URLs of the members to ask.
func (f *readyFlags) nodes() ([]string, error) {
	// TRIVET_CERTS often names the member's own directory. Only its CA is needed, because /readyz requires no
	// token.
	if f.Certs != "" && certs.KindOf(f.Certs) == certs.OfMember {
		f.CA, f.Certs = cmp.Or(f.CA, filepath.Join(f.Certs, certs.CAFile)), ""
	}
	local := cli.OnCommandLine(f.Cmd, "api") && !cli.OnCommandLine(f.Cmd, "endpoints") // the command line overrides TRIVET_ENDPOINTS
	if !local && (f.Cmd.Flags().Changed("endpoints") || len(f.Credentials.Endpoints()) > 0) {
		if err := f.Check(); err != nil {
			return nil, err
		}
		return f.URLs()
	}
	if err := f.LoadCredentials(); err != nil {
		return nil, err
	}
	var own *x509.Certificate
	if f.tlsCert != "" {
		var err error
		// The variable is meant for the member, so this user may not be able to read the file.
		if own, err = readLeaf(f.tlsCert); err != nil && cli.OnCommandLine(f.Cmd, "tls-cert") {
			return nil, cli.Failf(cli.ExitUsage, "--tls-cert: %w", err)
		}
	}
	node, err := localNode(f.api, f.TLS != nil || own != nil)
	if err != nil {
		return nil, cli.Failf(cli.ExitUsage, "--api: %w", err)
	}
	if own != nil {
		u, _ := url.Parse(node) // localNode has validated it
		f.TLS = alsoTrusting(f.TLS, own, u.Hostname())
	}
	return []string{node}, nil
}

// localNode returns the URL at which the local host reaches a member that listens on api.
func localNode(api string, secure bool) (string, error) {
	host, port, err := net.SplitHostPort(strings.TrimSpace(api))
	if err != nil {
		return "", fmt.Errorf("%q is not HOST:PORT", api)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	scheme := "http://"
	if secure {
		scheme = "https://"
	}
	return client.ParseEndpoint(scheme + net.JoinHostPort(host, port))
}

// The bounds of the polling interval.
const (
	minReadyBackoff = 50 * time.Millisecond
	maxReadyBackoff = time.Second
)

// awaitReady polls the members until all are ready, one fails permanently, wait elapses or ctx ends. While
// waiting, it calls report each time the reasons change. It returns the reasons why members are still not
// ready, or "". timeout applies to each request.
func awaitReady(ctx context.Context, c *connect.RawClient, nodes []string, path string, wait, timeout time.Duration, report func(why string)) string {
	end := time.Now().Add(wait)
	last := ""
	for pause := minReadyBackoff; ; pause = min(2*pause, maxReadyBackoff) {
		why, final := notReady(ctx, c, nodes, path, timeout)
		if why == "" || final || ctx.Err() != nil || !time.Now().Add(pause).Before(end) {
			return why
		}
		if why != last {
			last = why
			report(why)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return why
		}
	}
}

// notReady queries each member once. It returns the reasons of those that are not ready, and whether any
// failure is permanent.
func notReady(ctx context.Context, c *connect.RawClient, nodes []string, path string, timeout time.Duration) (why string, final bool) {
	type result struct {
		why   string
		final bool
	}
	results := make([]chan result, len(nodes))
	for i, node := range nodes {
		results[i] = make(chan result, 1)
		go func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			var health apijson.Readiness
			err := c.GetJSON(ctx, node+path, &health, http.StatusOK, http.StatusServiceUnavailable)
			switch {
			case err != nil:
				never, refusal := (*connect.Unusable)(nil), (*connect.Problem)(nil)
				results[i] <- result{node + ": " + err.Error(), errors.As(err, &never) || errors.As(err, &refusal)}
			case !health.Ready:
				results[i] <- result{node + ": not ready: " + strings.Join(health.Reasons, "; "), false}
			default:
				results[i] <- result{}
			}
		}()
	}
	var all []string
	for _, each := range results {
		if a := <-each; a.why != "" {
			all, final = append(all, a.why), final || a.final
		}
	}
	return strings.Join(all, "; "), final
}
