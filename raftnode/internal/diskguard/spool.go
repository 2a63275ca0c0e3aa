package diskguard

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"trivet/internal/fsspace"
	"trivet/store"
)

var errSpoolEvicted = errors.New("the staged file has moved to memory")

// spool is the temporary file that holds a backup while it is uploaded for a restore. The log holds the same
// bytes and keeps growing, so a spool that filled the disk would stop the member, and again at every start. The
// spool therefore moves to memory when the disk is full.
type spool struct {
	guard   *Guard
	evicted atomic.Bool // set once the content has moved to memory; written under mu

	mu     sync.RWMutex
	file   *os.File // nil once it is evicted or closed
	size   int64
	memory []byte
}

// Spool takes ownership of an empty, unlinked file, and returns it as a spool that moves to memory if the disk
// fills.
func (g *Guard) Spool(file *os.File) store.SpoolFile {
	s := &spool{guard: g, file: file}
	g.spool.Store(s)
	return s
}

// spooledBytes returns the disk space of the current spool.
func (g *Guard) spooledBytes() uint64 {
	if s := g.spool.Load(); s != nil && s.evicted.Load() {
		return 0
	}
	return g.cfg.Store.SpooledBytes()
}

func (g *Guard) evictSpool() {
	if s := g.spool.Load(); s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.evict()
	}
}

// evict moves the content to memory. The caller must hold s.mu.
func (s *spool) evict() {
	if s.file == nil {
		return
	}
	s.guard.cfg.Log.Warn("the disk is full, so the backup is staged in memory", "bytes", s.size)
	memory := make([]byte, s.size)
	if _, err := io.ReadFull(io.NewSectionReader(s.file, 0, s.size), memory); err != nil {
		s.guard.cfg.Log.Warn("cannot free disk space", "error", err)
		return
	}
	_ = s.file.Close() // the content is now in memory
	s.file, s.memory = nil, memory
	s.evicted.Store(true)
}

func (s *spool) WriteAt(b []byte, at int64) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return 0, errSpoolEvicted
	}
	n, err := s.file.WriteAt(b, at)
	if err == nil {
		s.size = max(s.size, at+int64(n))
	} else if fsspace.Exhausted(err) { // free the space, which votes and the log's metadata need too
		s.evict()
	}
	return n, err
}

func (s *spool) ReadAt(b []byte, at int64) (int, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.file == nil {
		return bytes.NewReader(s.memory).ReadAt(b, at)
	}
	return s.file.ReadAt(b, at)
}

func (s *spool) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	file := s.file
	if s.file, s.memory = nil, nil; file == nil {
		return nil
	}
	return file.Close()
}
