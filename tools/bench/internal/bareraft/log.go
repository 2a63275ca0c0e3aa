package bareraft

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// Disk takes the data of entries, as floor.File does. Append returns once they are synced, and keeps nothing of them.
type Disk interface {
	Append([]byte) error
}

// keptEntries is how many entries stay in memory; none is ever read from the disk. A follower may be half as many behind.
const keptEntries = 1024

var errClosed = errors.New("bareraft: closed")

// log is a raft.LogStore whose entries are written by another goroutine.
type log struct {
	mu              sync.Mutex
	queued, written sync.Cond
	entries         [keptEntries]*raft.Log // by index modulo its length
	last, synced    uint64
	unsynced        []byte
	failed          error
	writer          sync.WaitGroup
}

// newLog returns an empty log, which must be closed.
func newLog(disk Disk) *log {
	g := &log{}
	g.queued.L, g.written.L = &g.mu, &g.mu
	g.writer.Go(func() { g.write(disk) })
	return g
}

// write writes what is queued, until the log fails or is closed.
func (g *log) write(disk Disk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.written.Broadcast()
	var data []byte
	for g.failed == nil {
		last := g.last
		if last == g.synced {
			g.queued.Wait()
			continue
		}
		data, g.unsynced = g.unsynced, data[:0]
		g.mu.Unlock()
		err := disk.Append(data)
		g.mu.Lock()
		if err != nil {
			g.failed = err
			return
		}
		g.synced = last
		g.written.Broadcast()
	}
}

// awaitSynced returns nil once the disk has the entries up to index.
func (g *log) awaitSynced(index uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.synced < index && g.failed == nil {
		g.written.Wait()
	}
	return g.failed
}

// close returns once the disk is not used any more.
func (g *log) close() {
	g.mu.Lock()
	g.failed = errClosed
	g.mu.Unlock()
	g.queued.Signal()
	g.writer.Wait()
}

func (g *log) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

func (g *log) StoreLogs(logs []*raft.Log) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range logs {
		g.entries[l.Index%keptEntries], g.last = l, l.Index
		g.unsynced = append(g.unsynced, l.Data...)
	}
	g.queued.Signal()
	return g.failed
}

func (g *log) GetLog(index uint64, l *raft.Log) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	kept := g.entries[index%keptEntries]
	if kept == nil || kept.Index != index {
		return raft.ErrLogNotFound
	}
	*l = *kept
	return nil
}

func (g *log) FirstIndex() (uint64, error) {
	last, err := g.LastIndex()
	return min(last, max(last, keptEntries)-keptEntries+1), err
}

func (g *log) LastIndex() (uint64, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last, nil
}

// DeleteRange is never needed, with one leader and without snapshots.
func (g *log) DeleteRange(_, _ uint64) error { return errors.ErrUnsupported }
