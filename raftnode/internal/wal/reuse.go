package wal

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
)

// spareFiles are files of segments that the log does not need any more, and that new segments are written over.
//
// All of a full segment was written before. So a batch changes nothing but its data, as it does over zeros (files.go), and
// nobody has to write the zeros. Nor does the file system have to free the space and to find it again.
//
// What follows the last batch is then no zeros, but whole batches of the former segment, and any values. A start knows the
// segment's own batches by their marks (marks.go, tail.go).
//
// A spare file keeps its old name until it is used, so raft-wal removes it at the next start, like any segment that
// wal-meta.db does not list. A crash may undo the new name until the first batch is synced, as it may undo a new file.
type spareFiles struct {
	dir          string
	marks        *batchMarks
	segmentBytes int64
	// rename is os.Rename, but in tests.
	rename func(from, to string) error

	mu      sync.Mutex
	allowed bool
	names   []string
}

// maxSpares is as many segments as are written between two snapshots by default. So the log takes no more room than it does
// right before a snapshot.
const maxSpares = 4

func newSpareFiles(dir string, marks *batchMarks, segmentBytes int64) *spareFiles {
	return &spareFiles{dir: dir, marks: marks, segmentBytes: segmentBytes, rename: os.Rename}
}

// ReuseFiles enables recycling of segment files. The caller must ensure that the first release
// never opens the directory again, because it would mistake stale batches for new ones.
func (l *Log) ReuseFiles() {
	l.spares.mu.Lock()
	defer l.spares.mu.Unlock()
	l.spares.allowed = true
}

// RemoveSpares frees the space of spare files. A log of one segment keeps one, because it needs two
// files anyway. A longer log gets one back with the next snapshot, which may need the space first.
func (l *Log) RemoveSpares() (err error) {
	s := l.spares
	s.mu.Lock()
	defer s.mu.Unlock() // a new segment finds either a spare file or its space
	kept := min(len(s.names), max(0, 2-len(l.segments.now())))
	for _, name := range s.names[kept:] {
		err = errors.Join(err, os.Remove(filepath.Join(s.dir, name)))
	}
	s.names = s.names[:kept]
	return err
}

// keep takes over a file that nobody reads any more. It returns false if the file is to be removed instead.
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

// take gives a spare file the name of a new segment. It returns false if a file has to be made.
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
	if os.IsNotExist(err) { // somebody has made room
		return false, nil
	}
	return err == nil, err
}
