package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/logentry"
)

// Log is raft's log store. It wraps package wal or raft-boltdb and adds:
//
//   - Fencing. An entry is rejected if raft stamped it with a term other than its proposer's (logentry/meta.go).
//   - A checksum, added when an entry is created and verified when it is stored or read from disk. raft-wal
//     verifies its own only during recovery, and bolt never does.
//   - Poisoning after a failed write. A failed fsync is never retried, because the kernel may have dropped the
//     dirty pages and would then report success (Rebello et al., "Can Applications Recover from fsync
//     Failures?", 2020).
//   - A watchdog (watchdog.go). A leader with a hung disk would otherwise stay leader, since other goroutines
//     send raft's heartbeats (raft issues 503, 666).
//   - A cache of recent entries, so that replicating and applying them needs no disk reads.
//   - Reads that are bounded by bytes (lazy.go).
//   - A write queue, so that raft does not wait for the disk (writebehind.go).
//   - Handling of snapshots received from the leader (snapshot.go).
//   - A check that the leader does not contradict applied entries (applied.go).
//
// A poisoned store fails all further writes and stops the member (Node.fail).
type Log struct {
	Inner raft.LogStore
	Where string // the log's path, for errors
	limit time.Duration

	// fail takes the member out of service. It is called at most once, from any goroutine, and must not wait
	// for the member to stop.
	fail func(error)
	// Storing is called on raft's main goroutine before entries are written. From then on they may be on disk,
	// even if the write fails. stored is called once raft can read them.
	Storing, stored func([]*raft.Log)
	// MayQueue reports whether this member alone is less than a quorum, so that StoreLogs need not wait for the
	// disk (writebehind.go). If it is nil, StoreLogs always waits.
	MayQueue func() bool
	// Applied returns the index of the last applied entry.
	Applied func() uint64
	// Committed is the last entry that was known to be committed before this start.
	Committed uint64
	// Counted is called with the start time of each write once it is synced.
	Counted func(start time.Time, logs []*raft.Log)
	// Configured is called for each configuration entry, once it is synced or found at startup. Truncated is
	// called when the log's tail is deleted from an index on. Either may be nil.
	Configured func(l *raft.Log)
	Truncated  func(from uint64)

	// Dispensable reports whether the cluster can write without this member, and may block. While it returns
	// false, a slow write does not poison the store. Stalled is called when such a write exceeds the limit, and
	// again when it ends. Set both or neither.
	Dispensable func() bool
	Stalled     func(took time.Duration, ended bool)

	// lastQueued and stop are the arguments of Lazy.
	lastQueued func() uint64
	stop       <-chan struct{}

	inFlight atomic.Pointer[logWrite]
	retained atomic.Pointer[func() uint64] // see Retain

	mu     sync.Mutex
	broken error
	next   uint64 // one past the last stored index; 0 if unknown
	// running is set once raft has started; see abandon.
	running bool
	cache   entryCache
	sizes   sizeIndex
	large   largeEntries
	// unsynced holds the contiguous entries that are queued or being written. writing is set while WriteQueued
	// runs. WriteQueued waits on queued, and AwaitSynced on synced.
	unsynced       []*raft.Log
	writing        bool
	queued, synced sync.Cond
	// The last entry of the newest snapshot; 0 if there is none.
	snapshotIndex, snapshotTerm uint64
}

// ErrFenced is returned for an entry whose term differs from the one that its proposer led.
var ErrFenced = errors.New("raftnode: the entry was proposed in a different term")

func NewLog(inner raft.LogStore, where string, limit time.Duration, fail func(error), stored func([]*raft.Log)) *Log {
	g := &Log{Inner: inner, Where: where, limit: limit, fail: fail, stored: stored}
	g.queued.L, g.synced.L = &g.mu, &g.mu
	return g
}

// Start records that raft is running.
func (g *Log) Start() {
	g.mu.Lock()
	g.running = true
	g.mu.Unlock()
}

// Close makes later writes and uncached reads fail with the given error, without failing the member. Call it
// after raft has stopped, and before closing Inner.
func (g *Log) Close(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.broken = cmp.Or(g.broken, why)
	g.synced.Broadcast()
}

// poison makes later writes and uncached reads fail with err, and takes the member out of service. It does
// nothing if the store is already poisoned or closed.
func (g *Log) poison(err error) {
	g.mu.Lock()
	first := g.broken == nil
	if first {
		g.broken = err
		g.synced.Broadcast()
	}
	g.mu.Unlock()
	if first {
		g.fail(err)
	}
}

func (g *Log) err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broken
}

// abandon terminates the calling raft goroutine when the member has failed or is shutting down. Its deferred
// calls run, so Shutdown can still join it. Returning an error would make raft panic, and crash a program that
// embeds the member. Before raft has started, abandon does nothing.
func (g *Log) abandon() {
	g.mu.Lock()
	running := g.running
	g.mu.Unlock()
	if running {
		runtime.Goexit()
	}
}

func (g *Log) FirstIndex() (uint64, error) {
	if err := g.awaitQueue(); err != nil {
		return 0, err
	}
	return g.Inner.FirstIndex()
}

func (g *Log) LastIndex() (uint64, error) {
	if err := g.awaitQueue(); err != nil {
		return 0, err
	}
	return g.Inner.LastIndex()
}

func (g *Log) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs writes and syncs entries, or queues them (see AwaitSynced). raft calls it from one goroutine.
func (g *Log) StoreLogs(logs []*raft.Log) error {
	if err := g.err(); err != nil {
		return err
	}
	for _, l := range logs {
		if len(l.Extensions) == 0 {
			// An entry without metadata is a no-op or configuration that raft has just created on the leader.
			// Followers receive it with the metadata added here.
			l.Extensions = logentry.Meta{Term: l.Term}.Encode(l.Data)
			continue
		}
		m, err := logentry.Decode(l)
		if err != nil {
			err = fmt.Errorf("raftnode: entry %d of term %d, not stored: %w", l.Index, l.Term, err)
			if errors.Is(err, logentry.ErrVersion) {
				g.poison(err) // every retry would fail too
			}
			return err
		}
		if m.Term != l.Term {
			return fmt.Errorf("%w: entry %d, term %d, proposed in %d", ErrFenced, l.Index, l.Term, m.Term)
		}
	}

	if err := g.closeGap(logs[0].Index); err != nil {
		return err
	}
	if g.Storing != nil {
		g.Storing(logs)
	}
	if !g.queue(logs) {
		if err := g.awaitQueue(); err != nil {
			return err
		}
		if err := g.write(logs); err != nil {
			return err
		}
		g.mu.Lock()
		g.add(logs)
		g.mu.Unlock()
		for _, l := range logs {
			g.noteConfiguration(l)
		}
	}
	if g.stored != nil {
		g.stored(logs)
	}
	return nil
}

// add makes entries readable by raft. The caller must hold mu.
func (g *Log) add(logs []*raft.Log) {
	g.next = logs[len(logs)-1].Index + 1
	for _, l := range logs {
		g.cache.add(l)
		g.sizes.add(l.Index, len(l.Data))
		g.large.add(l)
	}
}

// write writes and syncs entries. A failure poisons the store.
func (g *Log) write(logs []*raft.Log) error {
	stop := g.watch(len(logs))
	start := time.Now()
	g.inFlight.Store(&logWrite{start, Bytes(logs)})
	err := g.Inner.StoreLogs(logs)
	g.inFlight.Store(nil)
	stop()
	if err != nil {
		err = fmt.Errorf("log in %s: %w", g.Where, err)
		g.poison(err)
		return err
	}
	if err := g.err(); err != nil {
		return err // the store was poisoned during the write, for example by the watchdog
	}
	if g.Counted != nil {
		g.Counted(start, logs)
	}
	return nil
}

type logWrite struct {
	start time.Time
	bytes int
}

// WriteInFlight describes the write that is waiting for the disk, if there is one.
func (g *Log) WriteInFlight() (took time.Duration, bytes int, ok bool) {
	w := g.inFlight.Load()
	if w == nil {
		return 0, 0, false
	}
	return time.Since(w.start), w.bytes, true
}

// Bytes returns the size of the entries' data and metadata.
func Bytes(logs []*raft.Log) (size int) {
	for _, l := range logs {
		size += len(l.Data) + len(l.Extensions)
	}
	return size
}

// Forget empties the cache, so that later reads go to the disk.
func (g *Log) Forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cache.clear()
}

// ForgetOld evicts old cache entries until done is closed.
func (g *Log) ForgetOld(done <-chan struct{}) {
	tick := time.NewTicker(cacheAge)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			g.mu.Lock()
			g.cache.age()
			g.mu.Unlock()
		case <-done:
			return
		}
	}
}

func (g *Log) noteConfiguration(l *raft.Log) {
	if l.Type == raft.LogConfiguration && g.Configured != nil {
		g.Configured(l)
	}
}

// Retain limits compaction until release is called. Compaction then keeps the entries from the index that first
// returns, unless that is 0. It also keeps the snapshot's last entry, whose term the leader needs in order to
// continue replicating after it has sent that snapshot, even if it has a newer snapshot by then.
func (g *Log) Retain(first func() uint64) (release func()) {
	g.retained.Store(&first)
	return func() { g.retained.CompareAndSwap(&first, nil) }
}

// DeleteRange removes a prefix or a suffix of the log.
func (g *Log) DeleteRange(from, to uint64) error {
	g.mu.Lock()
	covered := g.snapshotIndex
	compacts := to <= covered && to+1 < g.next
	g.mu.Unlock()
	if first := g.retained.Load(); first != nil && compacts {
		if to = min(to, covered-1, cmp.Or((*first)(), covered)-1); to < from {
			return nil
		}
	}
	return g.deleteRange(from, to)
}

func (g *Log) deleteRange(from, to uint64) error {
	if err := g.awaitLoaded(from, to); err != nil {
		return err
	}
	if err := g.awaitQueue(); err != nil {
		return err
	}
	last, err := g.Inner.LastIndex()
	if err == nil && last == 0 {
		return nil // raft also compacts an empty log
	}
	g.mu.Lock()
	if to+1 >= g.next {
		g.next = 0
	}
	g.cache.remove(from, to)
	g.sizes.remove(from, to)
	g.large.remove(from, to)
	g.mu.Unlock()
	if err := g.checkTruncation(from, to); err != nil {
		g.poison(err)
		g.abandon()
		return err
	}
	if err := g.Inner.DeleteRange(from, to); err != nil {
		err = fmt.Errorf("log in %s: deleting %d to %d: %w", g.Where, from, to, err)
		g.poison(err)
		return err
	}
	if to >= last && g.Truncated != nil {
		g.Truncated(from)
	}
	return nil
}

// Trailing estimates how many of the newest entries fit in the given number of bytes.
func (g *Log) Trailing(bytes int64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sizes.newest(bytes)
}

// BytesAfter estimates the size of the entries that follow an index. It is accurate to 256 KiB and one entry.
func (g *Log) BytesAfter(index uint64) int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sizes.after(index)
}
