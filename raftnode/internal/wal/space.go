package wal

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft-wal/types"
)

// allocator creates the files of segments, and lets the log's owner free space for them.
type allocator struct {
	types.VFS
	prepare, rescue func()
}

// OnAllocation makes the log call prepare before it allocates a segment. If the disk is full, it calls
// rescue and tries once more. Writes wait for both, so they must not use the log's entries.
// OnAllocation must be called before the first write.
func (l *Log) OnAllocation(prepare, rescue func()) {
	l.allocator.prepare, l.allocator.rescue = prepare, rescue
}

func (a *allocator) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if a.prepare == nil {
		return a.create(dir, name, size)
	}
	a.prepare()
	f, err := a.create(dir, name, size)
	if !errors.Is(err, syscall.ENOSPC) {
		return f, err
	}
	// The file, if there is one, holds no entries, but may hold all remaining space.
	if removeErr := os.Remove(filepath.Join(dir, name)); removeErr != nil && !os.IsNotExist(removeErr) {
		return nil, err
	}
	a.rescue()
	return a.create(dir, name, size)
}

func (a *allocator) create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := a.VFS.Create(dir, name, size)
	if file, ok := f.(segmentFile); ok && err == nil {
		// After other errors the file is usable, as on a file system that cannot preallocate.
		if err := reserve(file, int64(size)); errors.Is(err, syscall.ENOSPC) {
			f.Close()
			return nil, err
		}
	}
	return f, err
}

// Freeing reports whether removed segments are still returning their space.
func (l *Log) Freeing() bool { return l.removed.Busy() }

// ActiveEntries returns the number of entries in the active segment. Compacting them frees no space.
func (l *Log) ActiveEntries() uint64 {
	last, _ := l.LastIndex() // 0 on an error
	segments := l.segments.now()
	return last + 1 - min(last+1, segments[len(segments)-1].BaseIndex)
}
