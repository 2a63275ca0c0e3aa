package haproxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// probeInterval is how often the Follower normally checks whether HAProxy was reloaded. checkInterval is
	// how often it compares all slots with the pools.
	probeInterval = 100 * time.Millisecond
	checkInterval = time.Second
	// minPollInterval is the shortest interval at which requests are counted for a drain or handover.
	minPollInterval = 10 * time.Millisecond
	// maxReloadRetries is how often a step is repeated at once if another HAProxy process responds in its middle.
	maxReloadRetries = 3
)

// Config configures a Follower.
type Config struct {
	// Socket is the path of HAProxy's runtime socket, with level admin.
	Socket string
	// Backends lists the pools to follow and their HAProxy backends.
	Backends []Backend
	// StateFile is HAProxy's server-state-file, or empty. It is written after each change.
	StateFile string
	// MapDir is the directory for the partition maps, named POOL.map, or empty.
	MapDir string
	// Report is called after a pool's changes are applied, about every second while HAProxy responds, and more
	// often while a drain or handover waits for requests. It must not block.
	Report func(pool string, r Report)
	Log    *slog.Logger
}

// Backend associates a pool with an HAProxy backend.
type Backend struct {
	Pool string
	// Name is the backend's name. Prefix is the first argument of its server-template.
	Name, Prefix string
}

// Follower keeps HAProxy in sync with pools.
type Follower struct {
	Config
	socket    socket
	followed  []*followed
	processes processes
	checked   time.Time // when all pools were last verified
	// states is the latest "show servers state" response. saved is the content last written to the state file,
	// without its volatile columns.
	states  states
	saved   string
	failure string // the last logged error that affected all pools
}

// New returns a Follower. It does not contact HAProxy.
func New(c Config) *Follower {
	f := &Follower{Config: c, socket: socket{c.Socket}}
	for _, b := range c.Backends {
		p := &followed{Backend: b}
		if c.MapDir != "" {
			p.mapFile = filepath.Join(c.MapDir, b.Pool+".map")
		}
		f.followed = append(f.followed, p)
	}
	return f
}

// Open creates missing map files, and checks that HAProxy is reachable and has slots for at least one pool. It
// does not modify HAProxy. Use errors.Is to match this package's errors.
func (f *Follower) Open(ctx context.Context) error {
	err := f.open(ctx)
	for retry := 0; errors.Is(err, errRestarted) && retry < maxReloadRetries; retry++ {
		err = f.open(ctx)
	}
	return err
}

func (f *Follower) open(ctx context.Context) error {
	if err := f.MakeMaps(); err != nil {
		return err
	}
	if f.processes.current == nil {
		f.processes.former = nil
		for _, identity := range savedProcesses(f.StateFile) {
			f.processes.former = append(f.processes.former, &tracked{identity: identity})
		}
	}
	if err := f.observe(ctx); err != nil {
		return err
	}
	var failures []error
	for _, p := range f.followed {
		if err := f.load(ctx, p); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) == len(f.followed) {
		return errors.Join(failures...)
	}
	f.processes.prune()
	if len(f.processes.former) > 0 {
		f.Log.Warn("HAProxy was reloaded while this command was not running: drains wait for the former process to exit")
	}
	return nil
}

// MakeMaps creates missing map files, which HAProxy needs in order to start.
func (f *Follower) MakeMaps() error {
	for _, p := range f.followed {
		if p.mapFile == "" {
			continue
		}
		if _, err := os.Stat(p.mapFile); errors.Is(err, fs.ErrNotExist) {
			if err := writeFile(p.mapFile, nil); err != nil {
				return fmt.Errorf("the map of %s's partitions: %w", p.Pool, err)
			}
		}
	}
	return nil
}

// Run applies changes until ctx is done. Each pool's changes must arrive in revision order. Changes
// that are waiting in the channel's buffer are applied together. Failures are logged once and retried.
func (f *Follower) Run(ctx context.Context, changes <-chan Change) {
	defer f.close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-changes:
			f.take(c)
		case <-timer.C:
		}
		for range len(changes) {
			f.take(<-changes)
		}
		began := time.Now()
		err := f.round(ctx)
		for retry := 0; errors.Is(err, errRestarted) && retry < maxReloadRetries; retry++ {
			f.checked = time.Time{}
			err = f.round(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		if f.logFailure(&f.failure, err); err != nil {
			f.checked = time.Time{}
		}
		pause := probeInterval
		if err == nil && slices.ContainsFunc(f.followed, func(p *followed) bool { return p.polling }) {
			pause = min(max(minPollInterval, 4*time.Since(began)), checkInterval) // poll a large pool less often, because counting its requests takes longer
		}
		timer.Reset(pause)
	}
}

func (f *Follower) close() {
	f.processes.close()
	for _, p := range f.followed {
		p.names.running.Wait()
	}
}

// take records a pool change.
func (f *Follower) take(c Change) {
	i := slices.IndexFunc(f.followed, func(p *followed) bool { return p.Pool == c.Pool })
	p := f.followed[i]
	existed := p.pool.Exists
	matters, err := p.pool.apply(c)
	if err != nil {
		f.Log.Error("skipping an invalid pool key", "pool", p.Pool, "err", err)
	}
	if existed && !p.pool.Exists {
		p.deleted = true
		f.Log.Warn("the pool was deleted: its instances stay in HAProxy until there are others", "pool", p.Pool)
	}
	if matters {
		p.revision, p.pending = c.Revision, true
	}
}

// round updates HAProxy, saves the state and map files, and calls Report. It returns only failures that affect
// all pools.
func (f *Follower) round(ctx context.Context) error {
	check := time.Since(f.checked) >= checkInterval
	if check {
		f.checked = time.Now()
	}
	pending := check
	for _, p := range f.followed {
		p.pending = p.pending || check || p.names.hasChanged()
		pending = pending || p.pending
	}
	var updated []*followed
	var err error
	if pending {
		updated, err = f.update(ctx, check)
	} else {
		_, err = f.run(ctx)
	}
	if err != nil {
		return err
	}
	f.processes.prune()
	// The changes are live even if saving fails.
	var unsaved error
	if len(updated) > 0 {
		unsaved = f.saveState()
	}
	counts := &usage{f, map[*tracked]map[string]serverStat{}}
	for _, p := range f.followed {
		fresh := slices.Contains(updated, p)
		if !fresh && !p.polling {
			continue
		}
		var failure error
		if fresh {
			// Save the map only after the state file, so that the saved map never names slots that the state
			// file lacks.
			if failure = unsaved; failure == nil {
				failure = p.saveMap()
			}
		}
		report, err := counts.report(ctx, p)
		if isGlobal(err) {
			return err
		}
		if err == nil {
			f.logDown(p, report.Down)
			f.Report(p.Pool, report)
		}
		if fresh {
			f.logFailure(&p.logged.failure, errors.Join(failure, err), "pool", p.Pool)
		}
	}
	return nil
}

// update applies the changes of the pending pools to HAProxy, and returns the pools that it brought in sync.
func (f *Follower) update(ctx context.Context, check bool) (updated []*followed, _ error) {
	if err := f.observe(ctx); err != nil {
		return nil, err
	}
	if check || f.processes.current.session == nil {
		f.processes.keepAttached(ctx, f.socket)
	}
	anyChanged := false
	for _, p := range f.followed {
		if !p.pending {
			continue
		}
		err := f.load(ctx, p)
		if err == nil && p.revision != 0 {
			var changed bool
			changed, err = f.apply(ctx, p)
			anyChanged = anyChanged || changed
		}
		if p.pending = false; err != nil {
			p.loaded, p.polling = false, false // the next check reads its map again
			if isGlobal(err) {
				return nil, err
			}
			f.logFailure(&p.logged.failure, err, "pool", p.Pool)
		} else if p.applied != 0 {
			updated = append(updated, p)
		}
	}
	if !anyChanged {
		return updated, nil
	}
	before := f.processes.current
	if err := f.observe(ctx); err != nil {
		return nil, err
	}
	if f.processes.current != before {
		return nil, fmt.Errorf("%s: %w", f.Socket, errRestarted)
	}
	return updated, nil
}

// isGlobal reports whether an error affects all pools.
func isGlobal(err error) bool {
	return errors.Is(err, errRestarted) || errors.Is(err, ErrNoSocket) || errors.Is(err, ErrSilent)
}

// observe reads the slots of all pools from HAProxy. If a new process responds, it becomes the current one, and
// all pools are marked as pending.
func (f *Follower) observe(ctx context.Context) error {
	from, replies, err := f.socket.run(ctx, "show servers state")
	if err == nil {
		err = replies[0].err()
	}
	if err != nil {
		return err
	}
	if current := f.processes.current; current == nil || current.process != from {
		f.Log.Info("connected to HAProxy", "pid", from.pid, "version", from.version)
		f.processes.replace(from, f.followed)
		for _, p := range f.followed {
			p.loaded, p.pending = false, true
		}
	}
	f.states = parseStates(replies[0].text)
	for _, p := range f.followed {
		p.slots = f.states.slots(p.Name, p.Prefix)
	}
	return nil
}

// run runs commands in HAProxy's current process. It returns errRestarted if a different process responded.
func (f *Follower) run(ctx context.Context, commands ...string) ([]reply, error) {
	from, replies, err := f.socket.run(ctx, commands...)
	if err == nil && from != f.processes.current.process {
		err = fmt.Errorf("%s: %w", f.Socket, errRestarted)
	}
	return replies, err
}
