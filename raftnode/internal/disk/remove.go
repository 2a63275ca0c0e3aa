package disk

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// ext4 frees a removed file's space all at once, which stalls writes to other files, including the log: 35 to
// 40 ms for 64 MiB, and longer for a large snapshot. So a large file is kept open while it is unlinked, and
// then truncated in small steps.
const (
	// shrinkStep is how much is freed at a time, in about 2 ms.
	shrinkStep = 4 << 20
	// shrinkPause lets other writes proceed between steps.
	shrinkPause = 10 * time.Millisecond
)

// OpenToRemove opens a file for a later Shrink. It returns errors.ErrUnsupported if the file system reports a
// link count of 0 for the file, because Shrink could then not tell whether the file still has a link.
func OpenToRemove(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && removed(info) {
		err = errors.ErrUnsupported
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// RemoveNow removes a file, and frees its space even if it is still open. A file with another link keeps its contents.
func RemoveNow(path string) error {
	f, err := OpenToRemove(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(path); err != nil {
		return err
	}
	if info, err := f.Stat(); err != nil || !removed(info) {
		return err
	}
	return f.Truncate(0)
}

// Shrinker gradually frees the space of unlinked files. It is safe for concurrent use.
type Shrinker struct {
	mu      sync.Mutex // serializes Shrink and Close
	closed  atomic.Bool
	files   atomic.Int32
	running sync.WaitGroup
}

// Shrink takes ownership of an open, unlinked file, and frees its space in the background. A file that still
// has a link is only closed.
func (s *Shrinker) Shrink(f *os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() {
		f.Close()
		return
	}
	s.files.Add(1)
	s.running.Go(func() {
		defer s.files.Add(-1)
		s.shrink(f)
	})
}

// Busy reports whether space remains to be freed.
func (s *Shrinker) Busy() bool { return s.files.Load() > 0 }

// Close frees the remaining space at once. It is idempotent.
func (s *Shrinker) Close() {
	s.mu.Lock()
	s.closed.Store(true)
	s.mu.Unlock()
	s.running.Wait()
}

func (s *Shrinker) shrink(f *os.File) {
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !removed(info) {
		return
	}
	for size := info.Size(); size > shrinkStep && !s.closed.Load(); time.Sleep(shrinkPause) {
		size -= shrinkStep
		if f.Truncate(size) != nil {
			return
		}
	}
}
