package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"trivet/store/internal/levels"
)

// A SpoolFile holds a staged file that is too large to keep in memory together with the state. It need not be
// durable, since a member that restarts stages the file again from its snapshot and log.
type SpoolFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// errSpool means that this member cannot read its spool. It does not imply that the staged file is corrupt.
var errSpool = errors.New("cannot read the temporary copy of the staged file")

// spool is a SpoolFile that the state and its Views share. The last of them closes it.
type spool struct {
	file  SpoolFile
	users atomic.Int64
}

// spooledChunk is a chunk in the spool, at the same offset as in the staged file.
type spooledChunk struct{ offset, size, hash uint64 }

func (u *upload) holdSpool() {
	if u != nil && u.spool != nil {
		u.spool.users.Add(1)
	}
}

func (u *upload) releaseSpool() {
	if u != nil && u.spool != nil && u.spool.users.Add(-1) == 0 {
		_ = u.spool.file.Close() // its content is no longer needed
	}
}

// spill moves the chunks of a large upload from memory to its spool.
func (u *upload) spill(o *LoadOptions, level uint64) {
	if o.OpenSpool == nil || level < levels.OneState || !o.spools(u.size) || u.spoolFailed {
		return
	}
	if u.spool == nil {
		file, err := o.OpenSpool()
		if u.spoolFailed = err != nil; u.spoolFailed {
			return
		}
		u.spool = &spool{file: file}
		u.holdSpool()
	}
	for i, c := range u.chunks {
		if _, err := u.spool.file.WriteAt(c.data, int64(c.offset)); err != nil {
			u.chunks, u.spoolFailed = u.chunks[i:], true
			return
		}
		u.spooled = append(u.spooled, spooledChunk{c.offset, uint64(len(c.data)), c.hash()})
	}
	u.chunks = nil
}

// tendSpool is called after each successful Apply, and after the state is dropped or replaced. It releases the
// spool of an upload that has ended, and spills the current upload. The caller must not hold s.mu.
func (s *Store) tendSpool() {
	u := s.state.snapshots.upload
	if s.snapshots.staged != u {
		s.snapshots.staged.releaseSpool()
		s.snapshots.staged = u
		s.snapshots.spooledBytes.Store(0)
	}
	if u == nil {
		return
	}
	spilled := *u
	spilled.spill(&s.snapshots.load, s.state.Settings.Level)
	s.mu.Lock()
	*u = spilled
	s.mu.Unlock()
	if n := len(u.spooled); n > 0 {
		s.snapshots.spooledBytes.Store(u.spooled[n-1].offset + u.spooled[n-1].size)
	}
}

// SpooledBytes returns how much of a staged file is in a SpoolFile. It does not lock.
func (s *Store) SpooledBytes() uint64 { return s.snapshots.spooledBytes.Load() }

// chunkCount counts the chunks in the spool and in memory.
func (u *upload) chunkCount() int { return len(u.spooled) + len(u.chunks) }

// chunkAt returns the i-th chunk. The error is errSpool.
func (u *upload) chunkAt(i int) (chunk, error) {
	if i >= len(u.spooled) {
		return u.chunks[i-len(u.spooled)], nil
	}
	at := u.spooled[i]
	c := chunk{at.offset, make([]byte, at.size)}
	if n, err := u.spool.file.ReadAt(c.data, int64(at.offset)); n < len(c.data) {
		return chunk{}, fmt.Errorf("%w: %v", errSpool, err) // not %w: io.EOF would be mistaken for the end of the staged file
	}
	if c.hash() != at.hash {
		return chunk{}, fmt.Errorf("%w: the chunk at offset %d does not match its checksum", errSpool, at.offset)
	}
	return c, nil
}

// uploadReader reads a staged file.
type uploadReader struct {
	of   *upload
	next int // the index of the next chunk
	rest bytes.Reader
}

func (r *uploadReader) Read(b []byte) (int, error) {
	if r.rest.Len() == 0 && r.next < r.of.chunkCount() {
		c, err := r.of.chunkAt(r.next)
		if err != nil {
			return 0, err
		}
		r.rest.Reset(c.data)
		r.next++
	}
	return r.rest.Read(b)
}
