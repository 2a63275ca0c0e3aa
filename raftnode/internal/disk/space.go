package disk

import (
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"trivet/internal/fsspace"
)

// statfsTimeout is how long Bytes waits. A network file system whose server is down may never respond.
const statfsTimeout = 100 * time.Millisecond

// Space reports a file system's free space. It is safe for concurrent use.
type Space struct {
	dir  string
	read func(dir string) (free, size uint64)

	mu         sync.Mutex
	free, size uint64
	reading    chan struct{} // closed when the statfs call in flight ends; nil if there is none
}

// SpaceOf returns a Space for the file system of an existing directory.
func SpaceOf(dir string) *Space { return &Space{dir: dir, read: statfs} }

// Bytes returns the space available to unprivileged processes and the file system's size, or zeros
// if unknown. If the file system does not respond, it returns the previous values.
func (s *Space) Bytes() (free, size uint64) {
	s.mu.Lock()
	if s.reading == nil {
		done := make(chan struct{})
		s.reading = done
		go func() {
			free, size := s.read(s.dir)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.free, s.size, s.reading = free, size, nil
			close(done)
		}()
	}
	done := s.reading
	s.mu.Unlock()
	late := time.NewTimer(statfsTimeout)
	defer late.Stop()
	select {
	case <-done:
	case <-late.C:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.free, s.size
}

// Usage returns the total size of the readable files in and below dir. It returns 0 if dir is a symbolic link,
// which may lead to another file system.
func Usage(dir string) (bytes uint64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				bytes += uint64(info.Size())
			}
		}
		return nil
	})
	return bytes
}

// statfs returns the free bytes and the size of dir's file system, or zeros if they are unknown.
func statfs(dir string) (free, size uint64) {
	s, _ := fsspace.Of(dir)
	return s.FreeBytes, s.SizeBytes
}
