package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/etcdapi"
	"trivet/httpapi"
	"trivet/internal/certs"
	"trivet/raftnode"
)

const (
	// StopTime limits each shutdown phase: draining requests, and closing the member.
	StopTime = 5 * time.Second
	// Of the first StopTime, resignTime is for handing over the leadership, and leaveTime for
	// callers to change to other members.
	resignTime = 2 * time.Second
	leaveTime  = 250 * time.Millisecond
)

// errJoinsInstead means that an initial member found the cluster running and must restart to join it.
var errJoinsInstead = errors.New("the cluster is already running")

// serve runs the member until a signal arrives or the context is done.
func (f *serveFlags) serve(ctx context.Context, stderr io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signals := f.signals
	held := &heldWriter{out: stderr}
	log := cli.NewLogger(held, f.logLevel.Value, f.logFormat.Value)
	if f.logLevel.Value == "debug" {
		held.release() // the whole log may be needed to find the reason
	}
	cfg, err := f.config()
	if err != nil {
		return err
	}
	spans, endSpans, err := f.exportSpans(log)
	if err != nil {
		return err
	}
	defer endSpans()
	access, err := f.joinToken(log)
	if err != nil {
		return err
	}
	access.certificateFiles = f.joinCertificate
	var folder *certs.Folder
	// A member that joins may wait for long until another one answers.
	if signalled, err := untilSignal(ctx, signals, func(ctx context.Context) (err error) {
		folder, err = f.openCerts(ctx, access, func(why string) {
			held.release()
			log.Warn("no certificates yet; retrying", "node", f.id, "why", why)
			cli.Notify(cli.StatusLine("waiting for certificates: " + why))
		})
		return err
	}); signalled || err != nil {
		return err
	}
	var joinEndpoints []string
	if len(f.join) > 0 {
		if joinEndpoints, err = access.endpoints(f.join); err != nil {
			return err
		}
	}
	cfg.FindClusters = connect.ClusterFinder(joinEndpoints, log.With("node", f.id))
	if len(f.join) > 0 && cfg.InitialCluster == nil {
		if cfg.Join, err = joinThrough(ctx, f.join, access, f.initialCluster != "", func(why string) {
			held.release() // it may take long, and the log shows the progress
			log.Warn("cannot join yet; retrying", "node", f.id, "why", why)
			cli.Notify(cli.StatusLine("waiting to join: " + why))
		}); err != nil {
			return err
		}
	}
	// Both addresses are opened before the data directory: an address in use usually means that the
	// member runs already, or that the directory does not belong to this command line.
	api, err := listen(ctx, "api", f.api, f.insecure || folder != nil)
	if err != nil {
		return err
	}
	defer api.Close()
	paused, err := pause(api, f.api)
	if err != nil {
		return err
	}
	peer, err := listen(ctx, "peer", f.peer, f.insecure || folder != nil)
	if err != nil {
		return err
	}
	if err := f.advertise(&cfg, api, peer); err != nil {
		peer.Close()
		return err
	}
	if err := f.listenEtcd(ctx, &cfg, f.scheme(), f.insecure || folder != nil); err != nil {
		peer.Close()
		return err
	}
	defer f.closeEtcd()
	endPprof, err := servePprof(ctx, f.pprof, log.With("node", f.id))
	if err != nil {
		peer.Close()
		return err
	}
	defer endPprof()
	security, err := f.secure(&cfg, folder)
	if err != nil {
		peer.Close()
		return err
	}
	audit, closeAudit, err := openAuditLog(f.auditLog, f.hangups, log.With("node", f.id))
	if err != nil {
		peer.Close()
		return err
	}
	defer closeAudit()
	security.audit = audit
	cfg.PeerListener = peer
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		return connect.Dialer.DialContext(ctx, "tcp", address)
	}
	cfg.Logger = log
	if f.insecure {
		log.Warn("--insecure: anyone who reaches these addresses can read and write everything", "api", api.Addr().String(), "peer", peer.Addr().String())
	}

	opened := tuneHost(ctx, &cfg)

	// Opening reads and checks everything on disk, which may take long. A signal ends it at once:
	// nothing is served yet, and the data is as safe as in any crash.
	type result struct {
		node *raftnode.Node
		err  error
	}
	opening := make(chan result, 1)
	cli.Notify(cli.StatusLine("loading and verifying " + f.data))
	go func() {
		node, err := raftnode.Open(cfg)
		opening <- result{node, err}
	}()
	var node *raftnode.Node
	select {
	case o := <-opening:
		if node, err = o.node, o.err; err != nil {
			return err
		}
		held.release()
		opened(node)
	case <-signals:
		return nil
	case <-ctx.Done():
		return nil
	}

	tokens := openTokenCache(node, f.data, security.first, log.With("node", f.id))
	f.sizingFlags.warn(log)
	conns := f.maxConns()
	f.keepsClientLimits = cfg.Sizing.Quota != raftnode.QuotaAutomatic && node.Upgraded()
	server, err := httpapi.New(node, httpapi.Config{
		TLS:             security.api,
		Certificate:     security.certificate(),
		RequireToken:    folder != nil,
		TokenCache:      tokens,
		Authority:       security.authority,
		Audit:           security.audit,
		AllowedHosts:    strings.Join(f.allowedHosts(cfg.AdvertiseAPI), ","),
		MaxValueBytes:   int(f.maxValue),
		MaxRestoreBytes: int64(f.maxRestore.Size),
		MaxHeldBytes:    f.buffers(),
		MaxLockWaits:    f.maxLockWaits,
		DisableFastPath: !f.httpFastPath,
		MaxConns:        f.concurrent(cmp.Or(conns, 32_768)),
		MaxRequests:     f.concurrent(8192),
		MaxWatchers:     f.concurrent(16_384),
		SlowRequest:     f.logSlow,
		Spans:           spans,
		Logger:          log.With("node", f.id),
	})
	if err != nil {
		return errors.Join(err, node.Close(context.Background()))
	}
	served := make(chan error, 2)
	if err := f.serveEtcd(node, etcdapi.Config{
		TLS:              security.api,
		RequireToken:     folder != nil,
		Audit:            security.audit,
		MaxValueBytes:    int(f.longest),
		MaxConns:         f.concurrent(cmp.Or(conns, 16_384)),
		MaxCalls:         f.concurrent(100_000),
		MaxHeldBytes:     int(f.buffers()),
		MaxResponseBytes: int(min(128<<20, f.buffers())),
		Logger:           log.With("node", f.id),
	}, served); err != nil {
		return errors.Join(err, node.Close(context.Background()))
	}
	if f.server != nil {
		server.SetUsageSource(f.server)
	}
	if err := paused.resume(); err != nil {
		return errors.Join(err, node.Close(context.Background()))
	}
	upkeep, endUpkeep := context.WithCancel(ctx)
	defer endUpkeep()
	go tokens.keep(upkeep)
	f.keepSecure(upkeep, node, folder, security, log)
	go func() { served <- server.Serve(api) }()
	log.Info("listening", "node", f.id, "api", cfg.AdvertiseAPI, "peer", cfg.AdvertisePeer,
		"cluster", node.ClusterID(), "version", cfg.Version)
	cli.NotifyReady(upkeep, node)

	select {
	case s := <-signals:
		log.Info("stopping", "node", f.id, "signal", s.String())
	case <-ctx.Done():
		log.Info("stopping", "node", f.id)
	case <-node.Failed():
		if len(f.join) > 0 && errors.Is(node.Err(), raftnode.ErrFoundCluster) {
			log.Info("the cluster is already running; joining it", "node", f.id, "why", node.Err())
			f.stop(log, server, node, 0)
			return errJoinsInstead
		}
		if errors.Is(node.Err(), raftnode.ErrRemoved) {
			// The request that removed this member may have been sent to this member, and needs its
			// answer.
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			_ = server.Shutdown(ctx)
			cancel()
		}
		// Nothing else is closed. The disk may hang, and a process that waits for it would look
		// alive.
		return fmt.Errorf("member %s took itself out of service: %w", f.id, node.Err())
	case err := <-served:
		return errors.Join(err, node.Close(context.Background()))
	}
	cli.Notify("STOPPING=1", cli.StatusLine("stopping"))
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		f.stop(log, server, node, f.shutdownDelay)
		<-endSpans()
	}()
	select {
	case <-stopped:
	case <-signals:
		return fmt.Errorf("shutdown of member %s was aborted by a second signal", f.id)
	case <-node.Failed():
		return fmt.Errorf("member %s failed while it was stopping: %w", f.id, node.Err())
	}
	log.Info("stopped", "node", f.id)
	return nil
}

// untilSignal runs a step of the start, and ends its context if a signal comes.
func untilSignal(ctx context.Context, signals <-chan os.Signal, step func(context.Context) error) (signalled bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- step(ctx) }()
	select {
	case err := <-done:
		if ctx.Err() != nil { // that means the same as a signal
			return true, nil
		}
		return false, err
	case <-signals:
		cancel()
		<-done // it may be writing files
		return true, nil
	}
}

// stop shuts the member down gracefully. It keeps serving, though not ready, for at least delay.
func (f *serveFlags) stop(log *slog.Logger, server *httpapi.Server, node *raftnode.Node, delay time.Duration) {
	// The order matters. First the leadership is handed over, while everything is still served:
	// waiting writes go to the next leader, and none is refused. Meanwhile callers change to other
	// members, between their requests. Then the API closes. The member closes last, because the
	// remaining requests need the cluster.
	ctx, cancel := context.WithTimeout(context.Background(), delay+StopTime)
	defer cancel()
	delayed := time.After(delay)
	left := make(chan struct{})
	go func() {
		defer close(left)
		server.Leave(ctx, leaveTime)
	}()
	resign, done := context.WithTimeout(ctx, resignTime)
	err := node.Resign(resign)
	done()
	if errors.Is(err, raftnode.ErrNoSuccessor) {
		log.Info("no other member can take over the leadership: they are stopping or down", "node", f.id)
	} else if err != nil {
		log.Warn("leadership transfer failed", "node", f.id, "error", err)
	}
	<-left
	<-delayed
	f.stopEtcd(ctx, log)
	if err := server.Shutdown(ctx); err != nil {
		log.Warn("aborted in-flight requests during shutdown", "node", f.id, "error", err)
	}
	ctx, cancel = context.WithTimeout(context.Background(), StopTime)
	defer cancel()
	if err := node.Close(ctx); err != nil && !errors.Is(err, raftnode.ErrNoSuccessor) {
		log.Warn("graceful shutdown failed", "node", f.id, "error", err)
	}
}
