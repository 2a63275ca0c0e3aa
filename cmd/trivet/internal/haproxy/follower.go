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
	// checkEvery is the polling interval, and awayEvery the retry interval after a failure.
	checkEvery = time.Second
	awayEvery  = 100 * time.Millisecond
	// finishEvery is how often it is asked whether the requests of a drained instance are over.
	finishEvery = 20 * time.Millisecond
)

// Config configures a Follower.
type Config struct {
	// Socket is the path of HAProxy's runtime socket, with level admin.
	Socket string
	// Backends are the pools to follow, each in a backend of its own.
	Backends []Backend
	// StateFile is HAProxy's server-state-file, or empty. It is written after each change.
	StateFile string
	// MapDir is the directory for the partition maps, named POOL.map, or empty.
	MapDir string
	// Applied is called when HAProxy reflects a revision and the instances drained by then have no
	// requests in flight, and every second while HAProxy responds. It must not block.
	Applied func(pool string, revision uint64)
	Log     *slog.Logger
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
	socket   socket
	followed []*followed
	process  process // the one whose slots are known; the zero value: none
	logged   int     // the pid of the one that was last logged
	// states is what HAProxy last said of its servers, and saved what of it is in the state file.
	states, saved string
	complaint     string // the last that was logged, which is not repeated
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

// Open creates missing maps and checks that HAProxy is reachable and has slots, without modifying it.
// Use errors.Is to match this package's errors.
func (f *Follower) Open(ctx context.Context) error {
	if err := f.MakeMaps(); err != nil {
		return err
	}
	return f.read(ctx)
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

// Run applies changes until ctx is done. Each pool's changes must arrive in revision order. Failures
// are logged once and retried.
func (f *Follower) Run(ctx context.Context, changes <-chan Change) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		check := false
		select {
		case <-ctx.Done():
			return
		case c := <-changes:
			f.take(c)
			for more := true; more; { // those that came meanwhile go together
				select {
				case c := <-changes:
					f.take(c)
				default:
					more = false
				}
			}
		case <-timer.C:
			check = true
		}
		err := f.settle(ctx, check)
		if ctx.Err() != nil {
			return
		}
		f.complain(err)
		switch {
		case err != nil:
			timer.Reset(awayEvery)
		case f.finishing():
			timer.Reset(finishEvery)
		case check:
			timer.Reset(checkEvery)
		}
	}
}

// finishing says whether somebody waits for the requests of a drained instance.
func (f *Follower) finishing() bool {
	return slices.ContainsFunc(f.followed, func(p *followed) bool { return p.settled != p.revision })
}

// complain logs new errors, and recovery from them.
func (f *Follower) complain(err error) {
	switch {
	case err == nil && f.complaint != "":
		f.complaint = ""
		f.Log.Info("HAProxy is in sync again")
	case err != nil && err.Error() != f.complaint:
		f.complaint = err.Error()
		f.Log.Error("cannot update HAProxy; retrying", "err", err)
	}
}

// take records a pool change.
func (f *Follower) take(c Change) {
	i := slices.IndexFunc(f.followed, func(p *followed) bool { return p.Pool == c.Pool })
	p := f.followed[i]
	existed := p.pool.exists
	matters, err := p.pool.apply(c)
	if err != nil {
		f.Log.Error("skipping an invalid pool key", "pool", p.Pool, "err", err)
	}
	if existed && !p.pool.exists {
		f.Log.Warn("the pool was deleted: its instances stay in HAProxy until there are others", "pool", p.Pool)
	}
	if matters {
		p.revision, p.pending = c.Revision, true
	}
}

// settle applies pending changes. If check is set, it also verifies unchanged pools.
func (f *Follower) settle(ctx context.Context, check bool) (err error) {
	for range 3 { // while it is reloaded, the old one and the new one may answer in turn
		if err = f.settleOnce(ctx, check); !errors.Is(err, errRestarted) {
			return err
		}
	}
	return err
}

func (f *Follower) settleOnce(ctx context.Context, check bool) error {
	if f.process.pid == 0 {
		if err := f.read(ctx); err != nil {
			return err
		}
	}
	var failed error
	for _, p := range f.followed {
		if p.revision == 0 || !p.pending && !check {
			continue
		}
		if err := f.apply(ctx, p); err != nil {
			f.process = process{} // force the state to be read again
			failed = errors.Join(failed, err)
			continue
		}
		err := f.save(p)
		f.Applied(p.Pool, p.settled) // the change is live even if saving failed
		failed = errors.Join(failed, err)
	}
	return failed
}

// read loads HAProxy's slots and maps.
func (f *Follower) read(ctx context.Context) error {
	commands := []string{"show servers state"}
	for _, p := range f.followed {
		if p.mapFile != "" {
			commands = append(commands, "show map "+p.mapFile)
		}
	}
	from, replies, err := f.socket.run(ctx, commands...)
	switch {
	case err != nil:
		return err
	case replies[0].refused:
		return replies[0].err()
	}
	maps := replies[1:]
	for _, p := range f.followed {
		if p.slots, err = serversOf(replies[0].text, p.Name, p.Prefix); err != nil {
			return err
		}
		if len(p.slots) == 0 {
			return fmt.Errorf(`%w in HAProxy for the pool %s: its configuration needs "server-template %s 64 127.0.0.1:1 disabled" in a backend %s`,
				ErrNoSlots, p.Pool, p.Prefix, p.Name)
		}
		p.owners, p.pending = nil, true
		if p.mapFile != "" {
			if !maps[0].refused {
				p.owners = readOwners(maps[0].text)
			}
			maps = maps[1:]
		}
	}
	if f.logged != from.pid {
		f.Log.Info("connected to HAProxy", "pid", from.pid, "version", from.version)
		f.logged = from.pid
		f.warnOfMaps(ctx)
	}
	f.process = from
	return nil
}

// warnOfMaps logs the maps that look like those of pools, and that nobody keeps up to date. That is no error, since a
// map of the user's may have such a name.
func (f *Follower) warnOfMaps(ctx context.Context) {
	_, replies, err := f.socket.run(ctx, "show map")
	if err != nil {
		return // the next command reports it
	}
	loaded := loadedMaps(replies[0].text)
	for _, p := range f.followed {
		for _, path := range loaded {
			if p.owners == nil && filepath.Base(path) == p.Pool+".map" {
				f.Log.Warn("HAProxy uses a map that is not being updated, so keys go to former owners: set --map-dir to its directory",
					"pool", p.Pool, "map", path)
			}
		}
	}
}
