package diskguard

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/fsspace"
	"trivet/raftnode/internal/disk"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/raftnode/internal/wal"
	"trivet/store"
)

// Member is what a Guard needs of its member.
type Member interface {
	Snapshots() Snapshots
	// TakeSnapshot writes a snapshot and compacts the log.
	TakeSnapshot() error
	// Spawn runs f in a goroutine that the member joins. It returns false if the member has stopped.
	Spawn(f func()) bool
}

// Snapshots describes the latest snapshot, and those being written or received.
type Snapshots struct {
	LatestBytes, PartialBytes uint64
	Writing                   bool
}

// Config holds a Guard's constants.
type Config struct {
	// Managed enables the budget and the throttle. Without it, space is only reclaimed when it is needed.
	Managed bool
	// MemoryBytes is the member's memory limit; 0 if unknown.
	MemoryBytes uint64
	// LogBytes is the size of the log between two snapshots if there is enough disk space.
	LogBytes int64
	// Timeout is the longest that a log write may take.
	Timeout time.Duration
	// Dir is the data directory. Space measures its file system, or returns zeros.
	Dir   string
	Space func() (free, size uint64)
	// WAL and SnapshotDir are nil if the member uses other stores.
	WAL         *wal.Log
	SnapshotDir *snapshotdir.Dir
	Store       *store.Store
	Log         *slog.Logger
}

// Guard keeps a member within its disk. It is safe for concurrent use.
type Guard struct {
	ctx      context.Context
	cfg      Config
	member   Member
	schedule *schedule
	staged   uint64 // Store.UploadBytes after the last entry; owned by the state machine

	check    chan struct{} // requests a measurement; capacity 1
	appended atomic.Uint64
	view     atomic.Pointer[store.View] // the view of the snapshot being written, or nil
	spool    atomic.Pointer[spool]      // the spool of the latest restore, or nil
	quota    atomic.Pointer[userQuota]
	rescuing atomic.Bool // set while the log needs the space of snapshots; see Rescuing

	unloadable atomic.Bool // see Unloadable

	mu     sync.Mutex
	budget Budget
	sample sample
}

// New returns a Guard that works until ctx is done.
func New(ctx context.Context, cfg Config, member Member) *Guard {
	g := &Guard{ctx: ctx, cfg: cfg, member: member, schedule: newSchedule(cfg.LogBytes), check: make(chan struct{}, 1)}
	if cfg.WAL != nil {
		cfg.WAL.OnAllocation(g.prepareSegment, g.rescueSegment)
	}
	return g
}

// Start starts the background goroutines. Raft must be running.
func (g *Guard) Start() {
	g.member.Spawn(g.takeSnapshots)
	if g.cfg.Managed {
		g.member.Spawn(g.keepBudget)
	}
}

// Budget returns the latest budget. With Config.Managed, it does not wait for the disk.
func (g *Guard) Budget() Budget {
	if !g.cfg.Managed {
		free, size := g.space()
		return plan(measurement{free: free, size: size, unmanaged: true}, Budget{})
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.budget
}

// RetainedBytes returns the size of what a snapshot would contain.
func (g *Guard) RetainedBytes() uint64 {
	s := g.cfg.Store.Stats()
	return s.Bytes + s.ObsoleteBytes + s.AnswerBytes
}

// Wrote records the outcome of a snapshot attempt: state is RetainedBytes when it began, and written the bytes
// that it wrote.
func (g *Guard) Wrote(state, written uint64, err error) {
	g.noteQuota(err, written)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case err == nil:
		g.sample = sample{state: state, file: written}
		g.unloadable.Store(false)
	case errors.Is(err, store.ErrSnapshotUnloadable):
		g.sample.overflowed = false
		g.unloadable.Store(true)
	case fsspace.Exhausted(err): // the data may have become less compressible
		g.sample = sample{state: state, file: max(g.sample.estimate(state), written+CheckBytes), overflowed: true}
	}
}

// usage returns the size of the log and the snapshots. The member cannot free other files, such as an audit log.
func (g *Guard) usage() (log, snapshots uint64) {
	return disk.Usage(filepath.Join(g.cfg.Dir, "raft")), disk.Usage(filepath.Join(g.cfg.Dir, "snapshots"))
}

// keepBudget updates the budget every second, and whenever another CheckBytes have been appended to the log. It
// runs until the member stops.
func (g *Guard) keepBudget() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var m measurement
	// Deleted files return their space gradually, so use the largest of the recent samples.
	var available [3]uint64
	for samples, walk := 0, true; ; {
		m.free, m.size = g.space()
		if walk {
			log, snapshots := g.usage()
			available[samples%len(available)] = m.free + log + snapshots + g.spooledBytes()
			m.available, m.log = slices.Max(available[:]), log
			if w := g.cfg.WAL; w != nil {
				m.log = minus(log, w.SpareBytes())
			}
			samples++
		}
		g.update(m)
		select {
		case <-tick.C:
			walk = true
		case <-g.check:
			walk = false
		case <-g.ctx.Done():
			return
		}
	}
}

// update adds the member's state to a measurement of the disk, and acts on the resulting budget.
func (g *Guard) update(m measurement) {
	files := g.member.Snapshots()
	m.state, m.latest, m.partial, m.freeing = g.RetainedBytes(), files.LatestBytes, files.PartialBytes, g.freeingSpace()
	g.mu.Lock()
	m.sample, m.unloadable = g.sample, g.Unloadable()
	was, b := g.budget, plan(m, g.budget)
	g.budget = b
	g.mu.Unlock()

	if b.State == Full && was.State != Full {
		g.cfg.Log.Error("the disk has no space for the next snapshot; free some, or this member will stop", "free_bytes", m.free)
	}
	if b.retry {
		g.schedule.dueAfter(1)
	}
	if b.State >= Low {
		g.removeOptionalFiles()
	}
	if g.cfg.Store.UploadBytes() == 0 { // keep the previous bound during an upload, so that it triggers no snapshot that would contain it
		g.schedule.setBound(b.LogBytes)
	}
}
