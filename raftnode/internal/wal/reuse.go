package wal

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
)

// spareFiles holds the files of deleted segments, for reuse by new ones.
//
// A full segment's file is entirely written, so a new batch only overwrites data, without any zeros written
// ahead (files.go). The file system also need not free and reallocate the space, so the log can continue after
// another program has filled the disk.
//
// The last batch is then followed by stale batches instead of zeros. Recovery recognizes the segment's own
// batches by their marks (marks.go, tail.go).
//
// A spare keeps its old name until it is used, so raft-wal deletes it at the next start, like any segment that
// wal-meta.db does not list. Until the first batch is synced, a crash may undo the rename, just as it may undo
// the creation of a file.
type spareFiles struct {
	dir          string
	marks        *batchMarks
	segmentBytes int64
	// rename is os.Rename, except in tests.
	rename func(from, to string) error

	mu      sync.Mutex
	allowed bool
	names   []string
}

// maxSpares is the maximum number of spare files. It equals the default number of segments between two
// snapshots, so spares do not raise the log's peak size.
const maxSpares = 4

func newSpareFiles(dir string, marks *batchMarks, segmentBytes int64) *spareFiles {
	return &spareFiles{dir: dir, marks: marks, segmentBytes: segmentBytes, rename: os.Rename}
}

// ReuseFiles enables recycling of segment files. The caller must ensure that Trivet's first release can never
// open the directory again, because that release would mistake the stale batches in a recycled file for new
// ones.
func (l *Log) ReuseFiles() {
	l.spares.mu.Lock()
	defer l.spares.mu.Unlock()
	l.spares.allowed = true
}

// RemoveSpares deletes spare files to free their space. A log of one segment keeps one spare, because it needs
// a second file to rotate. A longer log keeps none: compaction after the next snapshot frees one of its files,
// and that snapshot may need the space first.
func (l *Log) RemoveSpares() (err error) {
	s := l.spares
	s.mu.Lock()
	defer s.mu.Unlock() // held throughout, so that a new segment finds either a spare file or the freed space
	kept := min(len(s.names), max(0, 2-len(l.segments.now())))
	for _, name := range s.names[kept:] {
		err = errors.Join(err, os.Remove(filepath.Join(s.dir, name)))
	}
	s.names = s.names[:kept]
	return err
}

// keep retains the file of a deleted segment as a spare. It returns false if the caller should remove the file.
func (s *spareFiles) keep(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.names) == maxSpares || !s.allowed {
		return false
	}
	if info, err := os.Stat(filepath.Join(s.dir, name)); err != nil || info.Size() < s.segmentBytes {
		return false // a trimmed file (trim.go) has no space reserved for a segment
	}
	s.names = append(s.names, name)
	return true
}

// take renames a spare file for a new segment. It returns false if the caller must create a file.
func (s *spareFiles) take(name string) (bool, error) {
	if s == nil {
		return false, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.names) == 0 {
		return false, nil
	}
	_, number, err := segmentNumbers(name)
	if err == nil {
		err = s.marks.requireFrom(number)
	}
	if err != nil {
		return false, err
	}
	spare := s.names[0]
	s.names = s.names[1:]
	err = s.rename(filepath.Join(s.dir, spare), filepath.Join(s.dir, name))
	if os.IsNotExist(err) { // deleted by an operator to free space
		return false, nil
	}
	return err == nil, err
}
