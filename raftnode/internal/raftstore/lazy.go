package raftstore

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Bounding reads of the log by bytes
//
// raft limits its reads by count: 64 entries for each request to a follower, and 128 batches of 64 in the state
// machine's queue. An entry can have 16 MiB. Lowering MaxAppendEntries would still leave 128 of them queued, and
// would block raft's main goroutine during a replay.
//
// raft never looks at a command's data, so it gets only the header of a large one: the index, term and type. The
// transport and the state machine load the data when they need it. An index and a term identify an entry
// (Log Matching), so they get the one that raft meant, or an error.

// eagerBytes is the size of the largest command whose data is passed to raft; of a larger one, raft gets only
// the header. It limits the state machine's queue to 32 MiB.
const eagerBytes = 4 << 10

// drainPoll is how often a deletion checks whether the state machine has caught up.
const drainPoll = 5 * time.Millisecond

// Lazy returns the store for raft.NewRaft, whose entries must go through Load or LoadFirst before their data is
// used. queued returns the last index that raft has passed to the state machine, and stop is closed before raft
// shuts down. Call it once, before raft starts.
func (g *Log) Lazy(queued func() uint64, stop <-chan struct{}) raft.LogStore {
	g.lastQueued, g.stop = queued, stop
	return lazyLog{g}
}

type lazyLog struct{ *Log }

func (g lazyLog) GetLog(index uint64, l *raft.Log) error {
	g.mu.Lock()
	e, large := g.large.get(index)
	large = large && g.broken == nil && index != g.snapshotIndex
	g.mu.Unlock()
	if !large {
		return g.Log.GetLog(index, l)
	}
	*l = raft.Log{Index: index, Term: e.term, Type: raft.LogCommand}
	return nil
}

// isHeader reports whether l is a command whose data lazyLog.GetLog left out. It relies on every stored entry
// having Extensions.
func isHeader(l *raft.Log) bool {
	return l.Type == raft.LogCommand && l.Extensions == nil && l.Data == nil
}

// Load returns l with its data, and leaves l unchanged. Errors are those of Read; an entry that was replaced is ErrGone.
func (g *Log) Load(l *raft.Log) (*raft.Log, error) {
	if !isHeader(l) {
		return l, nil
	}
	whole := new(raft.Log)
	if err := g.Read(l.Index, whole); err != nil {
		return nil, err
	}
	if whole.Term != l.Term {
		return nil, ErrGone
	}
	return whole, nil
}

// LoadFirst returns the longest prefix of entries that has at most maxBytes of data, but at least one entry. It
// loads their data in place.
func (g *Log) LoadFirst(entries []*raft.Log, maxBytes int) ([]*raft.Log, error) {
	for i, l := range entries {
		if maxBytes -= g.dataBytes(l); i > 0 && maxBytes < 0 {
			return entries[:i], nil
		}
		whole, err := g.Load(l)
		if err != nil {
			return nil, err
		}
		entries[i] = whole
	}
	return entries, nil
}

func (g *Log) dataBytes(l *raft.Log) int {
	if !isHeader(l) {
		return len(l.Data)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	e, _ := g.large.get(l.Index)
	return e.bytes
}

// awaitLoaded waits until the state machine has applied the large entries in [from, to] that are in its queue,
// because it could not load them after their deletion. Only installing the leader's snapshot deletes such
// entries. That happens on raft's main goroutine, which next waits for the queue anyway.
func (g *Log) awaitLoaded(from, to uint64) error {
	if g.lastQueued == nil {
		return nil
	}
	to = min(to, g.lastQueued())
	g.mu.Lock()
	last := g.large.lastUpTo(to)
	g.mu.Unlock()
	for last >= from && last > g.Applied() {
		select {
		case <-time.After(drainPoll):
		case <-g.stop:
			g.abandon() // the next start repeats the deletion
			return raft.ErrRaftShutdown
		}
	}
	return nil
}

// largeEntries lists the log's commands of more than eagerBytes, by ascending index.
type largeEntries []largeEntry

type largeEntry struct {
	index, term uint64
	bytes       int
}

func (s largeEntries) search(index uint64) (int, bool) {
	return slices.BinarySearchFunc(s, index, func(e largeEntry, index uint64) int { return cmp.Compare(e.index, index) })
}

func (s largeEntries) get(index uint64) (largeEntry, bool) {
	if i, ok := s.search(index); ok {
		return s[i], true
	}
	return largeEntry{}, false
}

// lastUpTo returns the highest listed index that is at most index, or 0.
func (s largeEntries) lastUpTo(index uint64) uint64 {
	if i, _ := s.search(index + 1); i > 0 {
		return s[i-1].index
	}
	return 0
}

// add records that l is the log's last entry.
func (s *largeEntries) add(l *raft.Log) {
	if n := len(*s); n > 0 && (*s)[n-1].index >= l.Index {
		s.remove(l.Index, (*s)[n-1].index)
	}
	if l.Type == raft.LogCommand && len(l.Data) > eagerBytes {
		*s = append(*s, largeEntry{l.Index, l.Term, len(l.Data)})
	}
}

func (s *largeEntries) remove(from, to uint64) {
	*s = slices.DeleteFunc(*s, func(e largeEntry) bool { return from <= e.index && e.index <= to })
}
