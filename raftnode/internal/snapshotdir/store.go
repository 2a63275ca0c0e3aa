package snapshotdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/raftstore"
)

// Store wraps a Dir, or a simulated one, for raft. It reports each snapshot to the log store (see
// raftstore/snapshot.go), and records the sizes, configurations and errors that raft does not expose. The
// exported fields must be set before it is used.
type Store struct {
	raft.SnapshotStore
	// Where is the directory's path, for errors.
	Where string
	// Context ends when the member stops. Snapshot writes then fail with its cause, so that they cannot delay
	// the shutdown.
	Context context.Context
	// Taken is called with the last index and term of each durable snapshot.
	Taken func(index, term uint64)
	// Unopened is called if the newest snapshot cannot be opened. It is nil during an offline recovery.
	Unopened func(error)
	// Suspect is signaled when a snapshot cannot be listed or opened, but only if Running returns true. Both
	// fields are nil during an offline recovery.
	Suspect chan struct{}
	Running func() bool
	// Space is nil during an offline recovery.
	Space Space

	// bytes is the size of the newest snapshot, or 0.
	bytes atomic.Int64
	// begun is the highest index of any snapshot that was started. It is written under mu.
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
	newest raft.SnapshotMeta    // the snapshot with the greatest index
	// reopenAt is the earliest time to read the newest snapshot again after it failed to open. Without it, raft
	// would reread the file many times a second.
	reopenAt time.Time
}

// Space frees disk space for the snapshots being written. diskguard.Guard implements it.
type Space interface {
	// PrepareTransfer returns an error if the leader's snapshot cannot fit.
	PrepareTransfer(bytes uint64) error
	// PrepareWrites returns a function to call before each write of one snapshot. Its error fails the write.
	PrepareWrites() func(bytes int) error
}

// After the newest snapshot fails to open, it is not read again for reopenPause, or for reopenFactor times as
// long as the attempt took if that is longer.
const (
	reopenPause  = time.Second
	reopenFactor = 4
)

// Bytes returns the size of the newest snapshot, or 0.
func (s *Store) Bytes() int64 { return s.bytes.Load() }

// Begun returns the highest index of any snapshot that was started. If it exceeds the applied index, that
// snapshot is from the leader.
func (s *Store) Begun() uint64 { return s.begun.Load() }

// Writing reports whether a snapshot is being written.
func (s *Store) Writing() bool { return s.writing.Load() > 0 }

// PartialBytes returns the number of bytes written so far to unfinished snapshots.
func (s *Store) PartialBytes() int64 { return s.partial.Load() }

// List returns the newest snapshot. It fails if that snapshot is missing, because the log has been compacted
// past any older one.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.list()
	if err != nil {
		return nil, s.report(err)
	}
	return metas, nil
}

func (s *Store) list() ([]*raft.SnapshotMeta, error) {
	newest := s.Newest()
	metas, err := s.SnapshotStore.List()
	if err == nil && newest.ID != "" && (len(metas) == 0 || metas[0].Index < newest.Index) {
		return nil, fmt.Errorf("snapshot %s is missing from %s", newest.ID, s.Where)
	}
	return metas, err
}

// Open verifies a snapshot's checksum and opens it.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	start := time.Now()
	s.mu.Lock()
	backingOff, err := id == s.newest.ID && start.Before(s.reopenAt), s.err
	s.mu.Unlock()
	if backingOff {
		return nil, nil, s.report(err)
	}
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil && s.Unopened != nil && id == s.Newest().ID {
		s.Unopened(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if s.err = err; id == s.newest.ID {
			s.reopenAt = time.Now().Add(max(reopenPause, reopenFactor*time.Since(start)))
		}
		return nil, nil, s.report(err)
	}
	s.opened = append(s.opened[max(0, len(s.opened)-7):], meta)
	return meta, openedSnapshot{r, id}, nil
}

// report requests a repair if the member is running, and returns the error for raft to log.
func (s *Store) report(err error) error {
	if s.Running == nil || !s.Running() {
		return err
	}
	select {
	case s.Suspect <- struct{}{}:
	default:
	}
	return WithoutAdvice(err)
}

// CheckFiles returns an error if the newest snapshot is missing or truncated. It does not read the snapshot's
// contents, or signal Suspect.
func (s *Store) CheckFiles() error {
	_, err := s.list()
	return err
}

// Check reads the newest snapshot as raft would to send it, but has no other effect.
func (s *Store) Check() error {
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

// KnownUnreadable reports whether the newest snapshot has failed to open, or cannot be listed. It does not read
// the snapshot's contents.
func (s *Store) KnownUnreadable() bool {
	err := s.CheckFiles()
	s.mu.Lock()
	defer s.mu.Unlock()
	return err != nil || !s.reopenAt.IsZero()
}

// AdoptNewest records the newest snapshot, and raises the stored term to the snapshot's if that is higher.
func (s *Store) AdoptNewest(stable *raftstore.Stable) error {
	metas, err := s.List()
	if err != nil || len(metas) == 0 {
		return err
	}
	s.adopt(*metas[0])
	// A deposed leader keeps sending snapshots in its old term, and its newest may include entries of its
	// successor's. So a snapshot's term can exceed the stored one. Adopting it is safe, because a snapshot
	// holds only committed entries.
	if term := metas[0].Term; term > stable.Term {
		return stable.SetUint64(raftstore.KeyTerm, term)
	}
	return nil
}

// adopt records a snapshot that is on disk.
func (s *Store) adopt(meta raft.SnapshotMeta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if meta.Index >= s.newest.Index {
		s.newest, s.reopenAt = meta, time.Time{}
	}
	s.bytes.Store(meta.Size)
}

// Newest describes the snapshot with the greatest index, even if its files have since been lost. It returns
// the zero value if there is none.
func (s *Store) Newest() raft.SnapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// OpenState opens a snapshot's state without verifying it. It returns nil if that fails.
func (s *Store) OpenState(id string) *State {
	dir, ok := s.SnapshotStore.(*Dir)
	if !ok || id == "" {
		return nil
	}
	state, _ := dir.OpenUnchecked(id)
	return state
}

// OpenedAt returns the metadata of a recently opened snapshot that ends at index, or nil. The last one opened
// is not enough, because one snapshot may be restored while another is sent.
func (s *Store) OpenedAt(index uint64) *raft.SnapshotMeta {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, meta := range slices.Backward(s.opened) {
		if meta.Index == index {
			return meta
		}
	}
	return nil
}

// Receive writes a snapshot from the leader to disk before raft sees the request. It implements
// transport.Transport.Receive. Calls do not overlap.
func (s *Store) Receive(req *raft.InstallSnapshotRequest, data io.Reader) (release func(), err error) {
	if err := s.Space.PrepareTransfer(uint64(req.Size)); err != nil {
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
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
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
	counted := &countingSink{SnapshotSink: sink, store: s, closed: func(size int64) {
		s.adopt(raft.SnapshotMeta{Version: version, ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: cIndex, Size: size})
		s.Taken(index, term)
	}}
	if s.Space != nil {
		counted.prepare = s.Space.PrepareWrites()
	}
	counted.ended = sync.OnceFunc(func() { // raft may close or cancel a sink twice
		s.writing.Add(-1)
		s.partial.Add(-counted.size)
	})
	return counted, nil
}

type countingSink struct {
	raft.SnapshotSink
	store   *Store
	size    int64
	prepare func(bytes int) error // frees disk space for a write; nil without Store.Space
	ended   func()                // called after Close or Cancel, even if it fails
	closed  func(size int64)      // called after a successful Close
}

// WrittenBytes returns the number of bytes written to a sink from Store.Create. ok is false for any other sink, and
// for that of a snapshot that Receive has already written.
func WrittenBytes(sink raft.SnapshotSink) (n uint64, ok bool) {
	counted, ok := sink.(*countingSink)
	if !ok {
		return 0, false
	}
	return uint64(counted.size), true
}

func (s *countingSink) Write(p []byte) (int, error) {
	select {
	case <-s.store.Context.Done():
		return 0, context.Cause(s.store.Context)
	default:
	}
	if s.prepare != nil {
		if err := s.prepare(len(p)); err != nil {
			return 0, err
		}
	}
	n, err := s.SnapshotSink.Write(p)
	s.size += int64(n)
	s.store.partial.Add(int64(n))
	return n, err
}

func (s *countingSink) Cancel() error {
	defer s.ended()
	return s.SnapshotSink.Cancel()
}

func (s *countingSink) Close() error {
	err := s.SnapshotSink.Close()
	s.ended() // before s.closed, which waits for the log, which may be waiting for this snapshot to end
	if err == nil {
		s.closed(s.size)
	}
	return err
}

// LastError returns the error of the last failed Open, or nil.
func (s *Store) LastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// openedSnapshot carries a snapshot's ID along with its reader, so that it can be reopened.
type openedSnapshot struct {
	io.ReadCloser
	id string
}

// Reopen returns a second reader of the snapshot that raft has passed to fsm.Restore. Its reads fail once the
// member stops.
func (s *Store) Reopen(r io.ReadCloser) (io.ReadCloser, error) {
	if w, ok := r.(raft.ReadCloserWrapper); ok {
		r = w.WrappedReadCloser()
	}
	opened, ok := r.(openedSnapshot)
	if !ok {
		return nil, errors.New("the snapshot is not from the snapshot store")
	}
	_, again, err := s.SnapshotStore.Open(opened.id)
	if err != nil {
		return nil, err
	}
	return untilStopped{again, s.Context}, nil
}

type untilStopped struct {
	io.ReadCloser
	ctx context.Context
}

func (r untilStopped) Read(b []byte) (int, error) {
	select {
	case <-r.ctx.Done():
		return 0, context.Cause(r.ctx)
	default:
		return r.ReadCloser.Read(b)
	}
}
