package poolcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// poolLife maintains an instance's pool membership while its command runs.
type poolLife struct {
	run        *poolRun
	wasHealthy atomic.Bool
	// leaving is closed to request a drain. left is closed when the command may be stopped: the drain has
	// ended, or this process has nothing to drain.
	leaving, left chan struct{}
	// refused is closed if the membership fails, for example because the pool rejects the instance. over
	// receives that error, or nil, once the membership has ended.
	refused chan struct{}
	over    chan error
}

// join starts a goroutine that adds the instance to the pool once it is healthy, and maintains the membership
// until running is done or the membership fails. With --joins, the goroutine runs watch instead.
func (r *poolRun) join(running context.Context) *poolLife {
	l := &poolLife{run: r, leaving: make(chan struct{}), left: make(chan struct{}), refused: make(chan struct{}), over: make(chan error, 1)}
	go func() {
		err := l.live(running)
		if err != nil {
			close(l.refused)
		}
		l.over <- err
	}()
	return l
}

// drain starts draining the instance, and returns a channel that is closed when the command may be stopped. It
// must be called at most once.
func (l *poolLife) drain() <-chan struct{} {
	close(l.leaving)
	return l.left
}

func (l *poolLife) live(running context.Context) error {
	if l.run.joins {
		return l.watch(running)
	}
	joining, cancel := context.WithCancel(running)
	defer cancel()
	go func() {
		select {
		case <-l.leaving:
			cancel()
		case <-joining.Done():
		}
	}()
	for hung, drained := false, false; ; {
		if err := l.awaitHealthy(joining); err != nil {
			return err
		}
		m, err := l.enter(joining, drained)
		if joining.Err() != nil && m == nil {
			close(l.left)
			<-running.Done()
			if l.wasHealthy.Load() {
				l.run.remove(false) // the canceled join may have been applied
			}
			return nil
		}
		if err != nil {
			return err
		}
		if hung {
			l.run.say("the command has recovered and is back in the pool")
		}
		if m.Drained() {
			l.run.say("the instance is drained: run \"trivet pool undrain %s %s\" to return it to service", l.run.pool, l.run.id)
		}
		hangs := l.awaitHang(joining)
		select {
		case err := <-hangs:
			failure := "not responded"
			if status, responded := errors.AsType[statusError](err); responded {
				failure = "failed " + status.Error()
			}
			l.run.say("the command has %s for %v: removed from the pool until it recovers", failure, l.run.hung)
			hung, drained = true, m.Drained()
			l.run.leave(m)
			continue
		case <-m.Context().Done():
			return &cli.ExitError{Status: cli.ExitNo, Err: context.Cause(m.Context())}
		case <-l.leaving:
			limit := l.run.drain
			if !l.run.drainGiven {
				limit = drainTime(m.Handover())
			}
			ctx, cancel := context.WithTimeout(running, limit)
			err := m.Drain(ctx)
			cancel()
			if err != nil && running.Err() == nil {
				l.run.say("the drain timed out: %s", cli.OneLine(err))
			}
			close(l.left)
			<-running.Done()
		case <-running.Done():
			if m.Drained() && !l.stopping() {
				l.run.hold()
			}
		}
		l.run.leave(m)
		return nil
	}
}

// stopping reports whether this process has been asked to stop.
func (l *poolLife) stopping() bool {
	select {
	case <-l.leaving:
		return true
	default:
		return false
	}
}

// hold keeps an instance drained after its command has crashed, because a supervisor will restart it.
func (r *poolRun) hold() {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	if err := r.client.Pool(r.pool).Hold(ctx, r.id); err != nil {
		r.say("the command exited while drained, and will be ready after a restart: %s", cli.OneLine(err))
		return
	}
	r.say("the command exited while drained, and stays drained after a restart")
}

// watch replaces the loop in live if the command joins the pool itself (--joins). Its only job is to remove the
// instance if the command exits without leaving the pool.
func (l *poolLife) watch(running context.Context) error {
	l.wasHealthy.Store(true)
	r := l.run
	// Track whether the instance is in the pool with a watch on its key. That saves a read and keeps a
	// connection open, which speeds up the removal.
	var there atomic.Bool
	go r.followInstance(running, func(item client.Item) { there.Store(r.isMine(item)) })
	select {
	case <-l.leaving:
		close(l.left) // the command leaves the pool by itself
		<-running.Done()
	case <-running.Done():
	}
	r.remove(there.Load())
	return nil
}

// rewatchAfter is the pause before followInstance restarts a failed watch.
const rewatchAfter = time.Second

// followInstance calls seen with each version of the instance's key, until ctx is done. A deleted key has no value.
// It restarts a watch that fails, for example because the token has expired and is not yet renewed.
func (r *poolRun) followInstance(ctx context.Context, seen func(client.Item)) {
	for ctx.Err() == nil {
		for frame := range r.client.Watch(ctx, client.Key(r.key()), client.Initial(), client.WithResync()) {
			for _, item := range frame.Items {
				seen(item)
			}
			for _, e := range frame.Events {
				seen(e.Item)
			}
		}
		select {
		case <-time.After(rewatchAfter):
		case <-ctx.Done():
		}
	}
}

// remove removes the instance from the pool. Unless known is set, it first checks that the pool's entry is this
// instance's.
func (r *poolRun) remove(known bool) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	var err error
	if !known {
		var item client.Item
		item, err = r.client.Get(ctx, r.key())
		known = err == nil && r.isMine(item)
	}
	if known {
		err = r.client.Pool(r.pool).Remove(ctx, r.id)
	}
	if err != nil && !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrPoolNotFound) {
		r.say("cannot remove the instance, which will expire after its TTL: %s", cli.OneLine(err))
	}
}

// key returns the key under which the pool publishes the instance.
func (r *poolRun) key() string { return "pools/" + r.pool + "/instances/" + r.id }

// isMine reports whether the key belongs to this instance, and not to one with the same ID
// elsewhere.
func (r *poolRun) isMine(item client.Item) bool {
	var in struct{ Address string }
	return json.Unmarshal(item.Value, &in) == nil && in.Address == r.address
}

// reportWaitAfter is how long the command may be unhealthy before awaitHealthy prints why.
const reportWaitAfter = 5 * time.Second

// awaitHealthy waits until the command passes a health check or ctx is done. It fails if the command has never
// passed one within --start.
func (l *poolLife) awaitHealthy(ctx context.Context) error {
	r := l.run
	said := false
	for began, pause := time.Now(), time.Millisecond; ; pause = min(2*pause, connect.MaxBackoff/4) {
		err := r.checkHealth(ctx)
		if err == nil {
			break
		}
		waited := time.Since(began)
		if !l.wasHealthy.Load() && waited >= r.start {
			return cli.Failf(cli.ExitNo, "pool %s: the command did not respond at %s within %v: %s", r.pool, r.address, r.start, cli.OneLine(err))
		}
		if !said && waited >= reportWaitAfter && ctx.Err() == nil {
			said = true
			r.say("still waiting for the command to respond at %s: %s", r.address, cli.OneLine(err))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
	l.wasHealthy.Store(true)
	return nil
}

// awaitHang returns a channel that receives the last error once the command has failed its health checks for --hung.
// A busy command has not failed. Checking stops when ctx is done, and is disabled if --hung is 0.
func (l *poolLife) awaitHang(ctx context.Context) <-chan error {
	hangs := make(chan error, 1)
	if l.run.hung == 0 {
		return hangs
	}
	go func() {
		for last := time.Now(); ; {
			select {
			case <-time.After(l.run.hung / 10):
			case <-ctx.Done():
				return
			}
			check, cancel := context.WithTimeout(ctx, max(l.run.hung-time.Since(last), connect.ResponseTimeout))
			err := l.run.checkHealth(check)
			cancel()
			if err == nil || errors.Is(err, errBusy) {
				last = time.Now()
			} else if time.Since(last) >= l.run.hung {
				hangs <- err
				return
			}
		}
	}()
	return hangs
}

// enter joins the pool. It retries for as long as the cluster is unavailable, because the command may still be
// serving clients that reach it in other ways.
func (l *poolLife) enter(ctx context.Context, drained bool) (*client.PoolMember, error) {
	r := l.run
	in := r.instance()
	in.Drained = drained
	for away := false; ; {
		m, err := r.client.Pool(r.pool).Join(ctx, in)
		if ctx.Err() != nil || !errors.Is(err, client.ErrUnavailable) {
			return m, err
		}
		if !away {
			r.say("cannot join the pool; retrying: %s", cli.OneLine(err))
		}
		away = true
		select {
		case <-time.After(connect.MaxBackoff):
		case <-ctx.Done():
		}
	}
}

// leave removes the instance without waiting for a drain, because its process has exited or hangs.
func (r *poolRun) leave(m *client.PoolMember) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	// With an ended context, Leave skips the drain, but may give up before a failover is over, and returns only the
	// drain's error. The second call has nothing to drain, and succeeds if the instance has already left.
	atOnce, skipDrain := context.WithCancel(ctx)
	skipDrain()
	_ = m.Leave(atOnce)
	if err := m.Leave(ctx); err != nil {
		r.say("cannot remove the instance, which will expire after its TTL: %s", cli.OneLine(err))
	}
}

func (r *poolRun) say(format string, args ...any) {
	fmt.Fprintf(r.Log, "trivet: pool "+r.pool+": "+format+"\n", args...)
}
