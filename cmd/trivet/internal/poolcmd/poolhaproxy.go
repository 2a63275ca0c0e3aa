package poolcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/http/httpguts"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/haproxy"
)

func newPoolHAProxy() *cobra.Command {
	var h haproxyFlags
	cmd := &cobra.Command{
		Use:   "haproxy --pool NAME",
		Short: "Keep HAProxy in sync with pools",
		Long: `Update the local HAProxy as instances join, drain and fail. Changes go through
its runtime socket and need no reload. --print-config prints a matching
configuration.

Each pool uses a backend with a fixed number of slots (server-template), both
named after the pool. Use --pool NAME=BACKEND or NAME=BACKEND/PREFIX for other
names. Other servers in the backend are not modified.

--state-file and --map-dir are updated after every change, and HAProxy reads
them on startup and reload. --map-dir has one NAME.map per pool, which maps
partitions to owners.

Routing stays unchanged while Trivet is unreachable or this command is stopped,
so it is safe to restart. Drains wait up to 10s for it. If most instances
expire at once, they are kept and left to HAProxy's health checks.

The exit status is 2 if HAProxy denies access or has no slots, and 3 if it is
not running.`,
		Example: `  trivet pool haproxy --pool carts --print-config > /etc/haproxy/haproxy.cfg
  trivet pool haproxy --pool carts --print-config --key path --wait-for-owner
  trivet pool haproxy --pool carts
  trivet pool haproxy --pool carts --pool orders=shop/order`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&h.pools, "pool", nil, "pool to follow, as NAME, NAME=BACKEND or NAME=BACKEND/PREFIX")
	flags.StringVar(&h.socket, "socket", "/run/haproxy/admin.sock", "HAProxy's runtime socket, with level admin")
	flags.StringVar(&h.stateFile, "state-file", "/var/lib/haproxy/trivet.state", "HAProxy's server-state-file; empty for none")
	flags.StringVar(&h.mapDir, "map-dir", "/var/lib/haproxy", "directory for partition maps; empty disables them")
	flags.StringVar(&h.id, "id", "", "ID of this load balancer in the pool (default: host name and socket path)")
	logFormat := cli.ChoiceFlag(cmd, "log-format", "log format", "text", "json")
	flags.BoolVar(&h.print, "print-config", false, "print an HAProxy configuration and exit")
	flags.StringVar(&h.bind, "bind", "127.0.0.1:8080", "with --print-config: listen address; further pools use consecutive ports")
	flags.IntVar(&h.slots, "slots", 64, "with --print-config: maximum number of instances per pool")
	flags.StringVar(&h.health, "health", defaultHealthPath, "with --print-config: health check path")
	flags.DurationVar(&h.healthTimeout, "health-timeout", defaultHealthTimeout, "with --print-config: time limit for one health check")
	flags.StringVar(&h.keyHeader, "key-header", "", "with --print-config: request header that contains the routing key")
	flags.StringVar(&h.key, "key", "", "with --print-config: HAProxy expression for the routing key, such as path,field(3,/)")
	flags.BoolVar(&h.wait, "wait-for-owner", false, "with --print-config and a key: hold requests while their partition moves or its owner is down; implied by --retry-broken")
	flags.BoolVar(&h.retryBroken, "retry-broken", false, "with --print-config: retry aborted requests; safe only if the service forwards Idempotency-Key to Trivet or records it with UpdateOnce")
	cmd.MarkFlagsMutuallyExclusive("key-header", "key")
	cli.NeedValues(cmd, "key-header", "key")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		backends, err := h.backends()
		if err != nil {
			return err
		}
		for _, path := range []*string{&h.socket, &h.stateFile, &h.mapDir} {
			if *path == "" {
				continue
			}
			// HAProxy identifies its maps by their absolute paths.
			if *path, err = filepath.Abs(*path); err != nil {
				return err
			}
		}
		if h.print {
			return h.printConfig(cmd, backends)
		}
		return h.follow(cmd, f, backends, cli.NewLogger(cmd.ErrOrStderr(), "info", logFormat.Value))
	})
	return cmd
}

type haproxyFlags struct {
	pools                         []string
	socket, stateFile, mapDir, id string
	print, retryBroken, wait      bool
	bind, health, keyHeader, key  string
	healthTimeout                 time.Duration
	slots                         int
}

// backends parses and validates the --pool flags.
func (h *haproxyFlags) backends() ([]haproxy.Backend, error) {
	var backends []haproxy.Backend
	for _, text := range h.pools {
		pool, backend, named := strings.Cut(text, "=")
		if !named {
			backend = pool
		}
		backend, prefix, own := strings.Cut(backend, "/")
		if !own {
			prefix = backend
		}
		for _, name := range []string{pool, backend, prefix} {
			// Names are inserted unquoted into HAProxy commands.
			if name == "" || strings.ContainsFunc(name, func(r rune) bool { return !isNameRune(r) }) {
				return nil, cli.Failf(cli.ExitUsage, "--pool: %q is not NAME, NAME=BACKEND or NAME=BACKEND/PREFIX of letters, digits and ._-", text)
			}
		}
		for _, b := range backends {
			if b.Pool == pool || b.Name == backend && (strings.HasPrefix(b.Prefix, prefix) || strings.HasPrefix(prefix, b.Prefix)) {
				return nil, cli.Failf(cli.ExitUsage, "--pool: %q repeats the pool or slots of another --pool", text)
			}
		}
		backends = append(backends, haproxy.Backend{Pool: pool, Name: backend, Prefix: prefix})
	}
	if len(backends) == 0 {
		return nil, cli.Failf(cli.ExitUsage, "--pool is missing: specify the pool to follow")
	}
	return backends, nil
}

func isNameRune(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("._-", r)
}

func (h *haproxyFlags) printConfig(cmd *cobra.Command, backends []haproxy.Backend) error {
	if h.slots < 1 {
		return cli.Failf(cli.ExitUsage, "--slots must be positive")
	}
	key := strings.TrimSpace(h.key)
	if h.keyHeader != "" {
		name := strings.TrimSuffix(strings.TrimSpace(h.keyHeader), ":")
		if !httpguts.ValidHeaderFieldName(name) || strings.ContainsAny(name, "#'") {
			return cli.Failf(cli.ExitUsage, "--key-header: %q is not a header name such as X-Key", h.keyHeader)
		}
		key = "req.hdr(" + name + ")"
	}
	err := haproxy.Settings{
		Socket: h.socket, StateFile: h.stateFile, MapDir: h.mapDir, Backends: backends, Slots: h.slots,
		Bind: h.bind, Health: strings.TrimSpace(h.health), Key: key, RetryBroken: h.retryBroken,
		HealthTimeout: h.healthTimeout, Wait: h.wait,
	}.Write(cmd.OutOrStdout())
	if err != nil {
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	}
	if key == "" {
		return nil
	}
	if err := haproxy.New(haproxy.Config{Backends: backends, MapDir: h.mapDir}).MakeMaps(); err != nil {
		// This is only a warning, because the configuration may be for another machine.
		fmt.Fprintf(cmd.ErrOrStderr(), "trivet: HAProxy cannot start until \"trivet pool haproxy\" has created the maps: %v\n", err)
	}
	return nil
}

// changeBuffer is how many changes can wait while HAProxy is updated. They are then applied together.
const changeBuffer = 4096

// follow updates HAProxy from the pools until a signal arrives or none of the pools can be watched.
func (h *haproxyFlags) follow(cmd *cobra.Command, f *connect.Flags, backends []haproxy.Backend, log *slog.Logger) error {
	c, ctx, end, err := f.Open(cmd, true)
	if err != nil {
		return err
	}
	defer end()
	id := h.id
	if id == "" {
		host, _ := os.Hostname()
		id = followerID(host, h.socket)
	}
	reporters := map[string]*reporter{}
	for _, b := range backends {
		reporters[b.Pool] = &reporter{pool: c.Pool(b.Pool), id: id, latest: make(chan haproxy.Report, 1), log: log.With("pool", b.Pool)}
	}
	follower := haproxy.New(haproxy.Config{
		Socket: h.socket, Backends: backends, StateFile: h.stateFile, MapDir: h.mapDir, Log: log,
		Report: func(pool string, r haproxy.Report) { reporters[pool].submit(r) },
	})
	if err := openHAProxy(ctx, follower, f.Timeout); err != nil || ctx.Err() != nil {
		return err
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	changes := make(chan haproxy.Change, changeBuffer)
	var failing atomic.Int64 // the number of pools that cannot be watched
	for _, b := range backends {
		parts.Go(func() { reporters[b.Pool].run(ctx) })
		parts.Go(func() {
			for logged := ""; ; failing.Add(-1) {
				err := watchPool(ctx, c, b.Pool, changes)
				if err == nil || ctx.Err() != nil {
					return
				}
				if failing.Add(1) == int64(len(backends)) {
					cancel(err)
				} else if err.Error() != logged {
					logged = err.Error()
					log.Error("cannot watch the pool; retrying", "pool", b.Pool, "err", logged)
				}
				select {
				case <-time.After(followTTL):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	follower.Run(ctx, changes)
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// openHAProxy opens the follower, retrying for up to timeout because HAProxy may still be starting.
func openHAProxy(ctx context.Context, follower *haproxy.Follower, timeout time.Duration) error {
	for end := time.Now().Add(timeout); ; {
		err := follower.Open(ctx)
		switch {
		case err == nil, ctx.Err() != nil:
			return nil
		case !errors.Is(err, haproxy.ErrNoSocket) && !errors.Is(err, haproxy.ErrSilent):
			return &cli.ExitError{Status: cli.ExitUsage, Err: err}
		case time.Now().After(end):
			return &cli.ExitError{Status: cli.ExitUnserved, Err: err}
		}
		select {
		case <-time.After(connect.MinBackoff):
		case <-ctx.Done():
		}
	}
}

// followerID derives an ID from the host name and the socket path, which together identify an HAProxy across
// restarts. The ID is truncated to 128 bytes.
func followerID(host, socket string) string {
	id := strings.Map(func(r rune) rune {
		if isNameRune(r) || r == ':' {
			return r
		}
		return '-'
	}, host+":"+strings.Trim(socket, "/"))
	return id[:min(len(id), 128)]
}

// watchPool sends the keys of a pool that routing depends on, and then their changes, until ctx is done or the
// watch fails.
func watchPool(ctx context.Context, c *client.Client, pool string, changes chan<- haproxy.Change) error {
	prefix := "pools/" + pool + "/"
	change := haproxy.Change{Pool: pool, Reset: true}
	// The range omits followers/ and holds/, which routing does not depend on.
	for frame, err := range c.Watch(ctx, client.Between(prefix+"instances/", prefix+"settings0"), client.Initial(), client.WithResync()) {
		if err != nil {
			return err
		}
		for _, item := range frame.Items {
			change.Keys = append(change.Keys, haproxy.Key{Name: item.Key[len(prefix):], Value: item.Value})
		}
		for _, e := range frame.Events {
			change.Keys = append(change.Keys, haproxy.Key{Name: e.Item.Key[len(prefix):], Value: e.Item.Value}) // nil if the key was deleted
		}
		switch frame.Kind {
		case client.FrameReset:
			change = haproxy.Change{Pool: pool, Reset: true}
		case client.FrameSynced, client.FrameChange:
			change.Revision = frame.Revision
			select {
			case changes <- change:
			case <-ctx.Done():
				return nil
			}
			change = haproxy.Change{Pool: pool}
		}
	}
	return nil
}
