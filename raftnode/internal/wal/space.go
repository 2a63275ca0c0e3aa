package wal

import (
	"errors"
	"os"
	"path/filepath"

	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"trivet/internal/fsspace"
	"trivet/raftnode/internal/disk"
)

// allocator creates the files of segments, and frees space for them.
type allocator struct {
	types.VFS
	// release frees the space of deleted segments, and reports whether there were any.
	release func() bool
	prepare func()
	rescue  func(cause error)
}

// OnAllocation makes the log call prepare before it allocates a segment. If the disk is full, it calls rescue
// and tries once more. Writes wait for both callbacks, which therefore must not access the log's entries.
// OnAllocation must be called before the first write.
func (l *Log) OnAllocation(prepare func(), rescue func(cause error)) {
	l.allocator.prepare, l.allocator.rescue = prepare, rescue
}

func (a *allocator) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if a.prepare != nil {
		a.prepare()
	}
	path := filepath.Join(dir, name)
	f, err := a.create(dir, name, size)
	// After a failure, the file holds no entries, but may hold all remaining space.
	discard := func() bool {
		err := os.Remove(path)
		return err == nil || os.IsNotExist(err)
	}
	if fsspace.Exhausted(err) && a.release() && discard() {
		f, err = a.create(dir, name, size)
	}
	if fsspace.Exhausted(err) && a.rescue != nil && discard() {
		a.rescue(err)
		f, err = a.create(dir, name, size)
	}
	if fsspace.Exhausted(err) {
		_ = os.Truncate(path, 0) // keep the empty file, so that the log can open without space for a whole segment (reserveTail)
	}
	return f, err
}

func (a *allocator) create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := a.VFS.Create(dir, name, size)
	if file, ok := f.(segmentFile); ok && err == nil {
		// After other errors the file is usable, as on a file system that cannot preallocate.
		if err := reserve(file, int64(size)); fsspace.Exhausted(err) {
			f.Close()
			return nil, err
		}
	}
	return f, err
}

// releaseUnlisted frees the space of the segments that wal-meta.db no longer lists, and reports whether it
// removed any.
//
// To delete a whole log, raft-wal commits the new list, creates a segment, and only then deletes the old ones.
// Removing them earlier is safe: nothing reads them meanwhile (Log.closing), and the next Open would delete
// them too. No spare file is affected, because a new file is allocated only when no spare is left.
func (f filer) releaseUnlisted(listed []types.SegmentInfo) (released bool) {
	files, _ := f.List() // if listing fails, nothing is released
	for _, s := range listed {
		delete(files, s.ID)
	}
	for id, base := range files {
		if disk.RemoveNow(filepath.Join(f.dir, walsegment.FileName(types.SegmentInfo{BaseIndex: base, ID: id}))) == nil {
			released = true
		}
	}
	return released
}

// reserveTail preallocates the active segment's file if its earlier preallocation failed or was interrupted, so
// that the member cannot run out of space in the middle of the segment. If there is still too little space, the
// file grows with each write instead, and the next compaction may free enough. The caller must exclude
// DeleteRange.
func (l *Log) reserveTail(reserve func(segmentFile, int64) error) {
	segments := l.segments.now()
	if l.Lost() != nil || len(segments) == 0 {
		return
	}
	tail := segments[len(segments)-1]
	// Check the free space first, because a failed allocation would keep all remaining space.
	if space, err := fsspace.Of(l.dir); err != nil || space.FreeBytes < uint64(tail.SizeLimit)+reserveMargin {
		return
	}
	f, err := os.OpenFile(filepath.Join(l.dir, walsegment.FileName(tail)), os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	size := int64(tail.SizeLimit)
	if reserved(f, size) {
		return
	}
	if err = l.probeSpace(reserve, size+reserveMargin); err == nil {
		err = reserve(f, size)
	}
	if fsspace.Exhausted(err) {
		l.logger.Warn("cannot reserve the space of the active log segment", "file", f.Name(), "error", err)
	}
}

// probeSpace tests whether size bytes can be allocated, with a temporary file, because statfs does not show a
// user's quota. Testing with the active segment would not do: it may be written meanwhile, so a partial
// allocation could not be undone.
func (l *Log) probeSpace(reserve func(segmentFile, int64) error, size int64) error {
	f, err := os.Create(filepath.Join(l.dir, "probe.tmp"))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	return errors.Join(reserve(f, size), f.Truncate(0))
}

// reserveMargin is the disk space that reserveTail leaves for wal-meta.db and the stable store.
const reserveMargin = 1 << 20

// SpareBytes returns the nominal size of the spare files.
func (l *Log) SpareBytes() uint64 {
	l.spares.mu.Lock()
	defer l.spares.mu.Unlock()
	return uint64(len(l.spares.names)) * uint64(l.spares.segmentBytes)
}

// Freeing reports whether removed segments are still returning their space.
func (l *Log) Freeing() bool { return l.removed.Busy() }

// ActiveEntries returns the number of entries in the active segment, including any that were already compacted.
// Compacting them frees no space.
func (l *Log) ActiveEntries() uint64 {
	last, _ := l.LastIndex() // 0 on an error
	segments := l.segments.now()
	return last + 1 - min(last+1, segments[len(segments)-1].BaseIndex)
}
