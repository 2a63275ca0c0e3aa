package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"trivet/raftnode/internal/disk"
)

// Log wraps raft-wal and handles failures during segment rotation.
//
// The last batch that fits seals the segment: its index is written and synced with the batch. A raft-wal
// goroutine then marks the segment as sealed in wal-meta.db, and creates the next file.
//
//   - raft-wal only logs a rotation error, usually a full disk, and later writes fail with "segment is sealed".
//     Log returns the original error instead.
//   - After a failed or interrupted rotation, raft-wal would reopen the sealed segment for writing and fail
//     permanently. Open completes the rotation (finishRotation).
//
// Log also checks that the active segment exists (begun.go) and ends with a complete batch (tail.go), marks
// batches (marks.go), and reuses encoding buffers (encode.go).
type Log struct {
	*wal.WAL
	logger    hclog.Logger
	rotation  *rotation
	dir       string
	files     types.VFS
	segments  *segmentList
	removed   *disk.Shrinker
	spares    *spareFiles
	allocator *allocator
	encoder   *batchEncoder
	begun     *begunSegment
	direct    direct // nil if direct I/O is disabled or not available
	// fellBack is set while the newest file uses buffered I/O.
	fellBack *atomic.Bool
	// closing excludes readers during DeleteRange and Close. raft-wal may close a file that is being read,
	// which would look like corruption, and it panics if it is closed during FirstIndex or LastIndex.
	closing sync.RWMutex
}

// Direct reports whether the log is written with io_uring, bypassing the page cache.
func (l *Log) Direct() bool { return l.direct != nil && !l.fellBack.Load() }

func (l *Log) Close() error {
	defer l.removed.Close()
	l.closing.Lock()
	defer l.closing.Unlock()
	err := l.WAL.Close()
	if l.direct != nil {
		l.direct.Close()
	}
	return err
}

// segmentList mirrors the list of segments in wal-meta.db.
type segmentList struct {
	mu       sync.Mutex
	segments []types.SegmentInfo
}

func (l *segmentList) set(s types.PersistentState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = slices.Clone(s.Segments)
}

// now returns the segments, oldest first.
func (l *segmentList) now() []types.SegmentInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.segments
}

// rotation remembers the last failure to create a segment or to commit the list of segments, which are the two
// steps of a segment rotation.
type rotation struct {
	mu  sync.Mutex
	err error
}

func (r *rotation) note(err error) error {
	r.mu.Lock()
	r.err = err
	r.mu.Unlock()
	return err
}

// rootCause replaces ErrSealed with the rotation failure that caused it.
func (r *rotation) rootCause(err error) error {
	if !errors.Is(err, types.ErrSealed) {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		return err
	}
	return fmt.Errorf("creating the next segment: %w", r.err)
}

func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *Log) StoreLogs(logs []*raft.Log) error {
	return l.rotation.rootCause(l.encoder.store(logs, l.WAL.StoreLogs))
}

// GetLog reads an entry, or returns raft.ErrLogNotFound. raft-wal itself still returns deleted entries from the
// newest segment (state.getLog, v0.4.2). They must stay hidden, because those replaced by the leader's snapshot
// may never have been committed.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	l.closing.RLock()
	defer l.closing.RUnlock()
	first, err := l.WAL.FirstIndex()
	if err != nil {
		return err
	}
	if index < first {
		return raft.ErrLogNotFound
	}
	return l.WAL.GetLog(index, entry)
}

// FirstIndex returns the index of the oldest entry; 0 for none.
func (l *Log) FirstIndex() (uint64, error) {
	l.closing.RLock()
	defer l.closing.RUnlock()
	return l.WAL.FirstIndex()
}

// LastIndex returns the index of the newest entry; 0 for none.
func (l *Log) LastIndex() (uint64, error) {
	l.closing.RLock()
	defer l.closing.RUnlock()
	return l.WAL.LastIndex()
}

// DeleteRange removes a prefix or a suffix of the log. It does nothing while a segment is Lost, because
// raft-wal could replace that segment, and the next Open would not notice the loss.
func (l *Log) DeleteRange(from, to uint64) error {
	if l.Lost() != nil {
		return nil
	}
	l.closing.Lock()
	defer l.closing.Unlock()
	if err := l.WAL.DeleteRange(from, to); err != nil {
		return err
	}
	l.trimSealed()
	l.reserveTail(reserve)
	return nil
}

// Open opens the log in dir. A corrupt wal-meta.db causes an error rather than a panic.
func Open(dir string, log hclog.Logger) (*Log, error) { return open(dir, log, &begunSegment{}) }

// OpenBuffered is Open without direct I/O: it writes through the page cache and calls fdatasync.
func OpenBuffered(dir string, log hclog.Logger) (*Log, error) {
	files := segmentFiles{VFS: fs.New(), syncData: fdatasync}
	return openOver(dir, log, &metadb.BoltMetaDB{}, files, wal.DefaultSegmentSize, &begunSegment{})
}

// OpenToRecover is like Open but accepts a log whose latest segment is lost. See Lost and AcceptLoss.
func OpenToRecover(dir string, log hclog.Logger) (*Log, error) {
	return open(dir, log, &begunSegment{tolerant: true})
}

func open(dir string, log hclog.Logger, begun *begunSegment) (*Log, error) {
	files := segmentFiles{VFS: fs.New(), syncData: fdatasync}
	fellBack := new(atomic.Bool)
	files.onFallback = func(err error) {
		fellBack.Store(true)
		log.Info("the log is written through the page cache", "reason", err)
	}
	files.onDirect = func() { fellBack.Store(false) }
	direct, err := newDirectIO(dir)
	if err == nil {
		files.direct = direct
	} else {
		files.onFallback(err)
	}
	l, err := openOver(dir, log, &metadb.BoltMetaDB{}, files, wal.DefaultSegmentSize, begun)
	if files.direct == nil {
		return l, err
	}
	if err != nil {
		files.direct.Close()
		return nil, err
	}
	l.direct, l.fellBack = files.direct, fellBack
	return l, nil
}

// openOver opens a log on the given metadata store and file system, with the given segment size.
func openOver(dir string, log hclog.Logger, meta types.MetaStore, files types.VFS, segmentBytes int, begun *begunSegment) (l *Log, err error) {
	begun.path = filepath.Join(dir, "wal-meta.db")
	defer disk.RecoverCorruption(begun.path, &err)
	r, encoder, marks := &rotation{}, &batchEncoder{}, &batchMarks{}
	spares, allocator := newSpareFiles(dir, marks, int64(segmentBytes)), &allocator{}
	if own, ok := files.(segmentFiles); ok { // tests also use raft-wal's own VFS
		allocator.VFS = own.VFS
		own.VFS, own.spares = allocator, spares
		files = own
	}
	files = markedFiles{files, marks}
	removed := &disk.Shrinker{}
	filer := filer{walsegment.NewFiler(dir, files), r, dir, files, marks, begun, encoder, removed, spares}
	segments := &segmentList{}
	allocator.release = func() bool { return filer.releaseUnlisted(segments.now()) }
	w, err := wal.Open(dir, wal.WithLogger(log), wal.WithSegmentSize(segmentBytes),
		wal.WithSegmentFiler(filer), wal.WithMetaStore(metaStore{meta, filer, segments}))
	if err != nil {
		meta.Close()
		return nil, err
	}
	l = &Log{WAL: w, logger: log, rotation: r, dir: dir, files: files, segments: segments, removed: removed, spares: spares, allocator: allocator, encoder: encoder, begun: begun}
	l.trimSealed()
	l.reserveTail(reserve)
	return l, nil
}

// filer creates, opens and deletes segment files.
type filer struct {
	types.SegmentFiler
	rotation *rotation
	dir      string
	files    types.VFS
	marks    *batchMarks
	begun    *begunSegment
	encoder  *batchEncoder
	removed  *disk.Shrinker
	spares   *spareFiles
}

// Delete removes or recycles a segment's file. raft-wal blocks writes meanwhile.
func (f filer) Delete(baseIndex, id uint64) error {
	name := walsegment.FileName(types.SegmentInfo{BaseIndex: baseIndex, ID: id})
	if f.spares.keep(name) {
		return nil
	}
	file, openErr := disk.OpenToRemove(filepath.Join(f.dir, name))
	err := f.SegmentFiler.Delete(baseIndex, id)
	switch {
	case os.IsNotExist(openErr) && os.IsNotExist(err): // releaseUnlisted has already removed the file
		return nil
	case openErr != nil:
	case err != nil:
		file.Close()
	default:
		f.removed.Shrink(file)
	}
	return err
}

// Create wraps a new segment's writer. raft-wal gets all its writers from Create and RecoverTail.
func (f filer) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.Create(info)
	if err != nil {
		// A preallocation error does not name the file.
		return nil, f.rotation.note(fmt.Errorf("%s: %w", filepath.Join(f.dir, walsegment.FileName(info)), err))
	}
	return encodedSegment{recordedSegment{w, info.ID, f.begun}, f.encoder}, nil
}

func (f filer) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	if f.begun.lost != nil {
		return lostSegment{f.begun.lost}, nil
	}
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	return encodedSegment{recordedSegment{w, info.ID, f.begun}, f.encoder}, nil
}

// metaStore wraps wal-meta.db, which lists the segments.
type metaStore struct {
	types.MetaStore
	filer    filer
	segments *segmentList
}

// Load is raft-wal's first call when it opens a directory, so the checks and repairs happen here.
func (m metaStore) Load(dir string) (types.PersistentState, error) {
	s, err := m.MetaStore.Load(dir)
	if err == nil {
		if err = checkSegments(s.Segments); err != nil {
			err = fmt.Errorf("%s is corrupt: %w", filepath.Join(dir, "wal-meta.db"), err)
		}
	}
	if err == nil {
		err = m.filer.marks.load(m.MetaStore, s.NextSegmentID)
	}
	if err == nil {
		err = m.filer.begun.load(m.MetaStore)
	}
	if err == nil {
		err = m.finishRotation(&s)
	}
	m.segments.set(s)
	return s, err
}

// checkSegments verifies that the segments are contiguous, because the list has no checksum. Each segment's own
// fields are checked against its file later.
func checkSegments(segments []types.SegmentInfo) error {
	for i, s := range segments {
		sealed := !s.SealTime.IsZero()
		switch {
		case s.MinIndex < s.BaseIndex, sealed && s.MaxIndex < s.MinIndex:
			return fmt.Errorf("segment %x begins at entry %d, and holds %d to %d", s.ID, s.BaseIndex, s.MinIndex, s.MaxIndex)
		case i > 0 && s.BaseIndex != segments[i-1].MaxIndex+1:
			return fmt.Errorf("segment %x begins at entry %d, and the one before it ends at %d", s.ID, s.BaseIndex, segments[i-1].MaxIndex)
		}
	}
	return nil
}

func (m metaStore) CommitState(s types.PersistentState) error {
	if err := m.MetaStore.CommitState(s); err != nil {
		return m.filer.rotation.note(fmt.Errorf("%s: %w", filepath.Join(m.filer.dir, "wal-meta.db"), err))
	}
	m.segments.set(s)
	return nil
}

// finishRotation repairs the active segment's end (settleTail), and completes an interrupted rotation if the
// segment turns out to be sealed. It commits the state that raft-wal's rotateSegmentLocked would have. raft-wal
// then creates the next file, as after a crash between those two steps.
func (m metaStore) finishRotation(s *types.PersistentState) error {
	if len(s.Segments) == 0 {
		return nil
	}
	tail := &s.Segments[len(s.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	if err := settleTail(m.filer.dir, *tail, m.filer.files, m.filer.marks, m.filer.begun); err != nil {
		return err
	}
	w, err := m.filer.RecoverTail(*tail)
	if err != nil {
		return nil // raft-wal creates the file, or reports the error
	}
	defer w.Close()
	sealed, indexStart, err := w.Sealed()
	if err != nil || !sealed {
		return err
	}
	last := w.LastIndex()
	tail.SealTime, tail.MaxIndex, tail.IndexStart = time.Now(), last, indexStart
	s.Segments = append(s.Segments, types.SegmentInfo{
		ID: s.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		SizeLimit: tail.SizeLimit, Codec: tail.Codec, CreateTime: time.Now(),
	})
	s.NextSegmentID++
	return m.CommitState(*s)
}
