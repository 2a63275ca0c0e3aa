package snapshotdir

import (
	"errors"
	"fmt"
	"hash"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/atomicfile"
)

// Sink is a snapshot being written. It is not safe for concurrent use, and must be ended with Close or Cancel.
type Sink struct {
	dir   *Dir
	meta  meta
	state *stateFile
	sum   hash.Hash64
	ended bool
	err   error // the first failure, or errCancelled
}

// Tests replace these to observe the order of syncs.
var syncFile, syncDir = (*os.File).Sync, atomicfile.SyncDir

var errCancelled = errors.New("the snapshot was cancelled")

// Create starts a snapshot and returns its *Sink. The new snapshot supersedes an existing one with the same
// last entry even if the clock has gone back, because recovery rewrites the same state with different members.
func (d *Dir) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("cannot write raft snapshot version %d", version)
	}
	d.mu.Lock()
	d.millis = max(d.millis+1, uint64(max(0, time.Now().UnixMilli())))
	id := name{term, index, d.millis}.String()
	d.mu.Unlock()
	dirPath := d.pathOf(id + unfinished)
	if err := os.MkdirAll(dirPath, 0o700); err != nil {
		return nil, err
	}
	file, err := createFile(filepath.Join(dirPath, stateName))
	if err != nil {
		return nil, errors.Join(err, os.Remove(dirPath))
	}
	m := raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: c, ConfigurationIndex: cIndex}
	return &Sink{dir: d, meta: meta{SnapshotMeta: m}, state: newStateFile(file), sum: newChecksum()}, nil
}

// ID returns the snapshot's final name.
func (s *Sink) ID() string { return s.meta.ID }

// Write appends to the snapshot. After an error, Close also fails.
func (s *Sink) Write(p []byte) (int, error) {
	if s.ended {
		return 0, os.ErrClosed
	}
	if s.err == nil {
		s.err = s.state.write(p)
	}
	if s.err != nil {
		return 0, s.err
	}
	s.meta.Size += int64(len(p))
	return s.sum.Write(p)
}

// Close makes the snapshot durable, and removes all but the newest [Retained] snapshots. Later calls return the
// same result.
func (s *Sink) Close() error {
	if s.ended {
		return s.err
	}
	if s.err == nil {
		s.err = s.publish()
	}
	if s.err != nil {
		_ = s.Cancel() // report the first error
		return s.err
	}
	s.ended = true
	if err := s.dir.removeOld(Retained); err != nil {
		s.dir.log.Warn("cannot remove an old snapshot; will retry after the next one", "error", err)
	}
	return nil
}

func (s *Sink) publish() error {
	dirPath := s.dir.pathOf(s.ID())
	if err := s.state.finish(); err != nil {
		return err
	}
	s.meta.CRC = s.sum.Sum(nil)
	if err := s.meta.write(dirPath + unfinished); err != nil {
		return err
	}
	if err := syncDir(dirPath + unfinished); err != nil {
		return err
	}
	if err := os.Rename(dirPath+unfinished, dirPath); err != nil {
		return err
	}
	return syncDir(s.dir.path)
}

// Cancel discards the snapshot. It does nothing after Close or Cancel.
func (s *Sink) Cancel() error {
	if s.ended {
		return nil
	}
	s.ended = true
	s.state.file.Close()
	if s.err != nil { // the disk may be full, so free the space for the log at once
		return removeFiles(s.dir.pathOf(s.ID() + unfinished))
	}
	s.err = errCancelled
	return s.dir.remove(s.ID() + unfinished)
}
