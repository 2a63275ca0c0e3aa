package raftnode

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/disk"
)

// snapshotStore is raft's file snapshot store with four differences: what is
// damaged is named and stops the node instead of being passed over, what a
// crash left half-written is removed, the log is told of each snapshot
// (raftstore/snapshot.go says why), and old ones give their space back a little at a
// time (disk/remove.go).
//
// raft falls back to an older snapshot if the newest cannot be read. But
// the log behind the newest may have been compacted already, so that the older
// one would be less than what was acknowledged. So raft is shown the newest
// only, and an unreadable one is an error.
type snapshotStore struct {
	raft.SnapshotStore
	where string
	// taken is called with the end of each snapshot that is on disk.
	taken func(index, term uint64)
	// unopened is called if the newest of those cannot be opened; nil if there is no node.
	unopened func(error)
	// spawn runs f in a goroutine, or returns false if the node stops; nil if there is no node.
	spawn func(f func()) bool
	// stopped is closed when the node stops: what is being written then ends, and
	// holds up no stop.
	stopped <-chan struct{}
	// bytes is the size of the newest one's state; 0 for none.
	bytes atomic.Int64
	// begun is the greatest index of one that was begun. Beyond what is applied, it is the leader's. It changes under mu.
	begun atomic.Uint64
	// writing counts those that were begun and are neither closed nor cancelled.
	writing atomic.Int32

	mu     sync.Mutex
	err    error                // the last failure, for Open's message: raft logs it and drops it
	opened []*raft.SnapshotMeta // of the last ones opened
	// newest is the id of the one with the greatest index that was written since the start.
	newest      string
	newestIndex uint64
	// readers counts who reads a snapshot, by its id: it may be removed meanwhile.
	readers map[string]int
}

// retainSnapshots is how many snapshots stay on disk: the newest is what the
// member rests on, the one before it is for a person to look at.
const retainSnapshots = 2

// openSnapshots opens the snapshots in dir/snapshots, removes what is left of
// unfinished ones, and fails if one cannot be read or raft would start from the wrong one.
func openSnapshots(dir string, log *slog.Logger, raftLog hclog.Logger) (raft.SnapshotStore, error) {
	where := filepath.Join(dir, "snapshots")
	if err := os.MkdirAll(where, 0o700); err != nil { // raft would let every user read them
		return nil, err
	}
	inner, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, raftLog)
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", where, err)
	}
	entries, err := os.ReadDir(where)
	if err != nil {
		return nil, err
	}
	whole := 0
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			// raft writes under this name and renames when all is synced; after
			// a crash the remains are of no use.
			log.Info("removing an unfinished snapshot", "path", filepath.Join(where, e.Name()))
			if err := os.RemoveAll(filepath.Join(where, e.Name())); err != nil {
				return nil, err
			}
			continue
		}
		if e.IsDir() {
			whole++
		}
	}
	// raft's List leaves out what it cannot read.
	metas, err := inner.List()
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", where, err)
	}
	if len(metas) < min(whole, retainSnapshots) {
		readable := map[string]bool{}
		for _, m := range metas {
			readable[m.ID] = true
		}
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), ".tmp") && !readable[e.Name()] {
				return nil, fmt.Errorf("snapshot %s: its meta.json cannot be read", filepath.Join(where, e.Name()))
			}
		}
	}
	if err := checkNewestSnapshot(where, metas); err != nil {
		return nil, err
	}
	return syncedSnapshots{inner, where}, nil
}

// List returns the newest snapshot.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.SnapshotStore.List()
	if len(metas) > 1 {
		metas = metas[:1]
	}
	return metas, err
}

// Open checks the whole snapshot against its checksum and opens it.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.read(id, 1) // before it is opened, so that states sees it in any case
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		s.read(id, -1)
		if err = fmt.Errorf("snapshot %s: %w", filepath.Join(s.where, id), err); s.unopened != nil && s.isNewest(id) {
			s.unopened(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.err = err
		return nil, nil, err
	}
	s.opened = append(s.opened[max(0, len(s.opened)-7):], meta)
	return meta, &snapshotReader{ReadCloser: r, closed: sync.OnceFunc(func() { s.read(id, -1) })}, nil
}

func (s *snapshotStore) isNewest(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return id == s.newest
}

// openState opens the file of a snapshot without checking it; nil if there is none. It may shrink while it is read.
func (s *snapshotStore) openState(id string) *os.File {
	if id == "" {
		return nil
	}
	file, _ := os.Open(filepath.Join(s.where, id, "state.bin"))
	return file
}

// read counts a reader of a snapshot, or one less, and returns how many there are.
func (s *snapshotStore) read(id string, n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers == nil {
		s.readers = map[string]int{}
	}
	s.readers[id] += n
	left := s.readers[id]
	if left == 0 {
		delete(s.readers, id)
	}
	return left
}

type snapshotReader struct {
	io.ReadCloser
	closed func()
}

func (r *snapshotReader) Close() error {
	err := r.ReadCloser.Close()
	r.closed()
	return err
}

// openedAt returns what the meta.json of a snapshot says that was opened lately
// and ends at index; nil if none was. Lately, since one may be restored while
// another is sent.
func (s *snapshotStore) openedAt(index uint64) *raft.SnapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, meta := range slices.Backward(s.opened) {
		if meta.Index == index {
			return meta
		}
	}
	return nil
}

// Create begins a snapshot, taken here or sent by the leader. Once it is whole
// and on disk, the log is told where it ends.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.begun.Store(max(index, s.begun.Load()))
	s.mu.Unlock()
	s.writing.Add(1)
	ended := sync.OnceFunc(func() { s.writing.Add(-1) }) // raft closes or cancels a sink once more
	return &snapshotSink{SnapshotSink: sink, stopped: s.stopped, states: s.states, ended: ended, closed: func(size int64) {
		s.mu.Lock()
		if index >= s.newestIndex {
			s.newest, s.newestIndex = sink.ID(), index
		}
		s.mu.Unlock()
		s.bytes.Store(size)
		s.taken(index, term)
	}}, nil
}

// states opens the files of all snapshots. shrink gives the space of those back, a little at a time, that were removed
// since (disk.Shrink), but not of those that somebody still reads, such as one that is sent to a slow follower.
func (s *snapshotStore) states() (shrink func()) {
	var files []*os.File
	paths, _ := filepath.Glob(filepath.Join(s.where, "*", "state.bin")) // the error is of the pattern
	for _, path := range paths {
		if f, err := disk.OpenToRemove(path); err == nil {
			files = append(files, f)
		}
	}
	return func() {
		for _, f := range files {
			// Nobody can begin to read one that is removed.
			read := s.read(filepath.Base(filepath.Dir(f.Name())), 0) > 0
			if read || s.spawn == nil || !s.spawn(func() { disk.Shrink(f, s.stopped) }) {
				f.Close()
			}
		}
	}
}

type snapshotSink struct {
	raft.SnapshotSink
	size    int64
	stopped <-chan struct{}
	states  func() (shrink func())
	ended   func()           // after Close and Cancel, whatever came of them
	closed  func(size int64) // after a Close that has succeeded
}

func (s *snapshotSink) Write(p []byte) (int, error) {
	select {
	case <-s.stopped:
		return 0, errStopped
	default:
	}
	n, err := s.SnapshotSink.Write(p)
	s.size += int64(n)
	return n, err
}

func (s *snapshotSink) Cancel() error {
	defer s.ended()
	return s.SnapshotSink.Cancel()
}

func (s *snapshotSink) Close() error {
	defer s.ended()
	shrink := s.states()
	err := s.SnapshotSink.Close() // removes the oldest one
	shrink()
	if err == nil {
		s.closed(s.size)
	}
	return err
}

// syncedSnapshots is raft's file snapshot store, but that it syncs a snapshot as
// it grows. raft syncs it at its end, which for a large one is a long write to the
// disk, behind which those to the log wait.
type syncedSnapshots struct {
	raft.SnapshotStore
	where string
}

// syncEach is how much of a snapshot is synced at a time.
const syncEach = 1 << 20

func (s syncedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	// raft keeps the file that it writes to itself; this is another way to it.
	file, err := os.OpenFile(filepath.Join(s.where, sink.ID()+".tmp", "state.bin"), os.O_RDWR, 0)
	if err != nil {
		_ = sink.Cancel() // the first error is the one to tell
		return nil, err
	}
	return &syncedSink{SnapshotSink: sink, file: file}, nil
}

type syncedSink struct {
	raft.SnapshotSink
	file    *os.File
	waiting int // bytes that were written since the last sync
}

func (s *syncedSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	if s.waiting += n; err == nil && s.waiting >= syncEach {
		s.waiting = 0
		err = s.file.Sync()
	}
	return n, err
}

func (s *syncedSink) Cancel() error {
	s.file.Close()
	return s.SnapshotSink.Cancel()
}

func (s *syncedSink) Close() error {
	s.file.Close()
	return s.SnapshotSink.Close()
}

// lastError returns why Open failed, nil if it did not.
func (s *snapshotStore) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
