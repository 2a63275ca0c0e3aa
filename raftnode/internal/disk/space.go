package disk

import (
	"sync"
	"time"
)

// answerTime is how long Bytes waits for a file system. One on a machine that is gone may never answer.
const answerTime = 100 * time.Millisecond

// Space is how much room the file system of a folder has. Its methods may be called by several goroutines.
type Space struct {
	dir  string
	read func(dir string) (free, size uint64)

	mu         sync.Mutex
	free, size uint64
	reading    chan struct{} // closed when the read that is under way has ended; nil if none is
}

// SpaceOf returns that of a folder, which must exist.
func SpaceOf(dir string) *Space { return &Space{dir: dir, read: statfs} }

// Bytes returns how many bytes an ordinary process may still write there, and the size of the file system; zeros if it does
// not say. If the file system does not answer, it returns what was read last.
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
	late := time.NewTimer(answerTime)
	defer late.Stop()
	select {
	case <-done:
	case <-late.C:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.free, s.size
}
