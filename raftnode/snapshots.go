package raftnode

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/diskguard"
	"trivet/raftnode/internal/snapshotdir"
)

// snapshotStore wraps the snapshots on disk (snapshotdir) for raft. It reports each snapshot to the log store
// (see raftstore/snapshot.go), and records the sizes, configurations and errors that raft does not expose.
type snapshotStore struct {
	raft.SnapshotStore
	where string
	// taken is called with the last index and term of each durable snapshot.
	taken func(index, term uint64)
	// unopened is called if the newest snapshot cannot be opened. It is nil during an offline recovery.
	unopened func(error)
	// suspect wakes repairSnapshots when a snapshot cannot be listed or opened. It is signaled only if running
	// returns true. Both fields are nil during an offline recovery.
	suspect chan struct{}
	running func() bool
	// disk frees space for the snapshots being written. It is nil during an offline recovery.
	disk *diskguard.Guard
	// stopped is closed when the member stops. Snapshot writes then fail, so that they cannot delay the
	// shutdown.
	stopped <-chan struct{}
	// bytes is the size of the newest snapshot, or 0.
	bytes atomic.Int64
	// begun is the highest index of any snapshot that was started. If it exceeds the applied index, that
	// snapshot is from the leader. It is written under mu.
	begun atomic.Uint64
	// writing counts the snapshots that are being written.
	writing atomic.Int32
	// partial is the number of bytes written so far to unfinished snapshots.
	partial atomic.Int64

	// received holds a snapshot from the leader, from the end of its transfer until raft has installed or
	// rejected it.
	received atomic.Pointer[receivedSink]

	mu     sync.Mutex
	err    error                // the last failure to open a snapshot, which raft only logs
	opened []*raft.SnapshotMeta // the most recently opened snapshots
	// newest describes the snapshot with the greatest index, even if its files have since been lost. It is zero
	// if there is none.
	newest raft.SnapshotMeta
	// reopenAt is the earliest time to read the newest snapshot again after it failed to open. Without it, raft
	// would reread the file many times a second.
	reopenAt time.Time
}

// List returns the newest snapshot. It fails if that snapshot is missing, because the log has been compacted
// past any older one.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.list()
	if err != nil {
		return nil, s.report(err)
	}
	return metas, nil
}

func (s *snapshotStore) list() ([]*raft.SnapshotMeta, error) {
	newest := s.newestMeta()
	metas, err := s.SnapshotStore.List()
	if err == nil && newest.ID != "" && (len(metas) == 0 || metas[0].Index < newest.Index) {
		return nil, fmt.Errorf("snapshot %s is missing from %s", newest.ID, s.where)
	}
	return metas, err
}

// Open verifies a snapshot's checksum and opens it.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	start := time.Now()
	s.mu.Lock()
	resting, err := id == s.newest.ID && start.Before(s.reopenAt), s.err
	s.mu.Unlock()
	if resting {
		return nil, nil, s.report(err)
	}
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil && s.unopened != nil && s.isNewest(id) {
		s.unopened(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if s.err = err; id == s.newest.ID {
			s.reopenAt = time.Now().Add(max(repairPause, repairRest*time.Since(start)))
		}
		return nil, nil, s.report(err)
	}
	s.opened = append(s.opened[max(0, len(s.opened)-7):], meta)
	return meta, openedSnapshot{r, id}, nil
}

// report requests a repair if the member is running, and returns the error for raft to log.
func (s *snapshotStore) report(err error) error {
	if s.running == nil || !s.running() {
		return err
	}
	select {
	case s.suspect <- struct{}{}:
	default:
	}
	return snapshotdir.WithoutAdvice(err)
}

// check reads the newest snapshot as raft would to send it, but has no other effect.
func (s *snapshotStore) check() error {
	metas, err := s.list()
	if err != nil || len(metas) == 0 {
		return err
	}
	_, r, err := s.SnapshotStore.Open(metas[0].ID)
	if err != nil {
		return err
	}
	return r.Close()
}

// knownUnreadable reports whether the newest snapshot has failed to open, or cannot be listed. It does not read
// the snapshot's contents.
func (s *snapshotStore) knownUnreadable() bool {
	_, err := s.list()
	s.mu.Lock()
	defer s.mu.Unlock()
	return err != nil || !s.reopenAt.IsZero()
}

// adopt records a snapshot that is on disk.
func (s *snapshotStore) adopt(meta raft.SnapshotMeta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if meta.Index >= s.newest.Index {
		s.newest, s.reopenAt = meta, time.Time{}
	}
	s.bytes.Store(meta.Size)
}

func (s *snapshotStore) newestMeta() raft.SnapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

func (s *snapshotStore) isNewest(id string) bool { return id == s.newestMeta().ID }

// openState opens a snapshot's state without verifying it. It returns nil if that fails.
func (s *snapshotStore) openState(id string) *snapshotdir.State {
	dir, ok := s.SnapshotStore.(*snapshotdir.Dir)
	if !ok || id == "" {
		return nil
	}
	state, _ := dir.OpenUnchecked(id)
	return state
}

// openedAt returns the metadata of a recently opened snapshot that ends at index, or nil. The last one opened
// is not enough, because one snapshot may be restored while another is sent.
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

// receive writes a snapshot from the leader to disk before raft sees the request. It implements
// transport.Transport.Receive. Calls do not overlap.
func (s *snapshotStore) receive(req *raft.InstallSnapshotRequest, data io.Reader) (release func(), err error) {
	if err := s.disk.PrepareTransfer(uint64(req.Size)); err != nil {
		return nil, err
	}
	sink, err := s.Create(req.SnapshotVersion, req.LastLogIndex, req.LastLogTerm, raft.DecodeConfiguration(req.Configuration), req.ConfigurationIndex, nil)
	if err != nil {
		return nil, err
	}
	release = func() {
		s.received.Store(nil)
		_ = sink.Cancel() // leftover files are removed at the next start
	}
	if n, err := io.CopyN(sink, data, req.Size); err != nil {
		release()
		return nil, fmt.Errorf("after %d of %d bytes: %w", n, req.Size, err)
	}
	s.received.Store(&receivedSink{sink, req.LastLogIndex, req.LastLogTerm})
	return release, nil
}

// receivedSink is a fully received snapshot, which Create returns so that raft only has to close it. If the
// member meanwhile takes its own snapshot at the same index, it gets this sink too. Write then fails and Cancel
// does nothing, so the received snapshot survives.
type receivedSink struct {
	raft.SnapshotSink
	index, term uint64
}

func (*receivedSink) Cancel() error { return nil }
func (*receivedSink) Write([]byte) (int, error) {
	return 0, errors.New("the leader's snapshot ends at the same entry")
}

// Create starts a snapshot, either local or from the leader. Once it is durable, its end is reported to the log
// store.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if r := s.received.Load(); r != nil && r.index == index && r.term == term {
		return r, nil
	}
	sink, err := s.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.begun.Store(max(index, s.begun.Load()))
	s.mu.Unlock()
	s.writing.Add(1)
	counted := &snapshotSink{SnapshotSink: sink, store: s, closed: func(size int64) {
		s.adopt(raft.SnapshotMeta{Version: version, ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: cIndex, Size: size})
		s.taken(index, term)
	}}
	counted.ended = sync.OnceFunc(func() { // raft may close or cancel a sink twice
		s.writing.Add(-1)
		s.partial.Add(-counted.size)
	})
	return counted, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	store    *snapshotStore
	size     int64
	prepared int64            // the snapshot size for which disk space has been freed
	ended    func()           // called after Close or Cancel, even if it fails
	closed   func(size int64) // called after a successful Close
}

func (s *snapshotSink) Write(p []byte) (int, error) {
	select {
	case <-s.store.stopped:
		return 0, errStopped
	default:
	}
	if end := s.size + int64(len(p)); end > s.prepared && s.store.disk != nil {
		s.prepared = end + diskguard.CheckBytes
		s.store.disk.PrepareSnapshot(uint64(len(p)) + 2*diskguard.CheckBytes) // with a margin for buffered data and other writers
	}
	if s.store.disk != nil && s.store.disk.Rescuing() {
		return 0, diskguard.ErrLogNeedsSpace
	}
	n, err := s.SnapshotSink.Write(p)
	s.size += int64(n)
	s.store.partial.Add(int64(n))
	return n, err
}

func (s *snapshotSink) Cancel() error {
	defer s.ended()
	return s.SnapshotSink.Cancel()
}

func (s *snapshotSink) Close() error {
	err := s.SnapshotSink.Close()
	s.ended() // before s.closed, which waits for the log, which may be waiting for this snapshot to end
	if err == nil {
		s.closed(s.size)
	}
	return err
}

// lastError returns the error of the last failed Open, or nil.
func (s *snapshotStore) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
