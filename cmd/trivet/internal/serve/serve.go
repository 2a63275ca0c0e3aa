package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/logqueue"
	"trivet/httpapi"
	"trivet/raftnode"
)

const (
	// StopTime limits each of the two shutdown phases: draining requests, which also gets --shutdown-delay, and
	// closing the member.
	StopTime = 5 * time.Second
	// Within the first StopTime, resignTime limits the leadership transfer, and leaveTime the wait for clients
	// to switch to other members.
	resignTime = 2 * time.Second
	leaveTime  = 250 * time.Millisecond
)

// errJoinsInstead means that an initial member found the cluster running and must restart to join it.
var errJoinsInstead = errors.New("the cluster is already running")

// serve runs the member until a signal arrives, ctx is done, or the member or one of its APIs fails.
func (f *serveFlags) serve(ctx context.Context, stderr *logqueue.Queue) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &process{serveFlags: f}
	p.openLog(stderr)
	var err error
	if p.cfg, err = f.config(); err != nil {
		return err
	}
	if p.spans, p.endSpans, err = f.exportSpans(p.log); err != nil {
		return err
	}
	defer p.endSpans()
	defer p.cleanUp()
	if signalled, err := p.prepareJoin(ctx); signalled || err != nil {
		return err
	}
	if err := p.openPorts(ctx); err != nil {
		return err
	}
	node, err := p.openMember(ctx)
	if node == nil {
		return err
	}
	served := make(chan error, 2)
	server, err := p.startAPIs(ctx, node, served)
	if err != nil {
		return errors.Join(err, node.Close(context.Background()))
	}
	return p.awaitEnd(ctx, node, server, served)
}

// awaitEnd waits for a signal or the end of ctx, and then stops the member gracefully. If the member or one of
// its APIs fails first, it returns an error.
func (f *process) awaitEnd(ctx context.Context, node *raftnode.Node, server *httpapi.Server, served <-chan error) error {
	select {
	case s := <-f.signals:
		f.log.Info("stopping", "node", f.id, "signal", s.String())
	case <-ctx.Done():
		f.log.Info("stopping", "node", f.id)
	case <-node.Failed():
		if len(f.join) > 0 && errors.Is(node.Err(), raftnode.ErrFoundCluster) {
			f.log.Info("the cluster is already running; joining it", "node", f.id, "why", node.Err())
			f.stop(f.log, server, node, 0)
			return errJoinsInstead
		}
		if errors.Is(node.Err(), raftnode.ErrRemoved) {
			lingerAfterRemoval(f.shutdownDelay, f.signals)
			// This member may be serving the request that removed it, so let that response go out.
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			_ = server.Shutdown(ctx)
			cancel()
		}
		return f.outOfService(node)
	case err := <-served:
		return errors.Join(err, node.Close(context.Background()))
	}
	if err := node.Err(); err != nil { // the signal came while the member was still logging its failure
		if errors.Is(err, raftnode.ErrRemoved) {
			awaitUnlessSignalled(time.After(f.shutdownDelay), f.signals)
		}
		<-node.Failed()
		return f.outOfService(node)
	}
	cli.Notify("STOPPING=1", cli.StatusLine("stopping"))
	stopped, delayed := make(chan struct{}), time.After(f.shutdownDelay)
	go func() {
		defer close(stopped)
		f.stop(f.log, server, node, f.shutdownDelay)
		f.endSpans()
	}()
	select {
	case <-stopped:
		f.log.Info("stopped", "node", f.id)
		return nil
	case <-f.signals:
		if node.Err() == nil {
			return fmt.Errorf("shutdown of member %s was aborted by a second signal", f.id)
		}
	case <-node.Failed():
		if errors.Is(node.Err(), raftnode.ErrRemoved) {
			awaitUnlessSignalled(delayed, f.signals)
		}
	}
	return fmt.Errorf("member %s failed while it was stopping: %w", f.id, node.Err())
}

// outOfService returns the error with which a failed member exits. The Node stays open, because the disk may hang,
// and a process that waits for it would look alive.
func (f *process) outOfService(node *raftnode.Node) error {
	return fmt.Errorf("member %s took itself out of service: %w", f.id, node.Err())
}

// stop shuts the member down gracefully. It keeps serving, though not ready, for at least delay.
func (f *serveFlags) stop(log *slog.Logger, server *httpapi.Server, node *raftnode.Node, delay time.Duration) {
	// The order matters. Leadership is transferred first, while requests are still served, so that pending
	// writes go to the next leader and none is refused. Meanwhile clients switch to other members between
	// requests. Then the APIs close. The Node closes last, because requests in flight need it.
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
