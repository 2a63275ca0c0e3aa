package snapshotdir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"trivet/raftnode/internal/disk"
)

// Dir is a raft.SnapshotStore backed by a directory. It is safe for concurrent use. An error about a corrupt
// snapshot includes the snapshot's path.
type Dir struct {
	path string
	log  *slog.Logger

	removed disk.Shrinker

	mu sync.Mutex
	// millis is the timestamp in the last name that was assigned, or in the newest name found by Open.
	millis uint64
	// readers holds the state files that are open for reading.
	readers map[*State]struct{}

	// removing serializes removals, because a file must be shrunk only once.
	removing sync.Mutex
}

// Open opens or creates a directory, which no other Dir may have open, and removes incomplete
// snapshots. It fails if List does, or if another subdirectory holds a newer snapshot than the
// listed one.
func Open(path string, log *slog.Logger) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	d := &Dir{path: path, log: log, readers: map[*State]struct{}{}}
	listed, err := d.List()
	if err != nil {
		return nil, err
	}
	var newest name
	if len(listed) > 0 {
		newest, _ = parseName(listed[0].ID)
		d.millis = newest.millis
	}
	if err := d.tidy(newest); err != nil {
		return nil, err
	}
	// Check now that the directory is writable. Otherwise the problem would show only once the log had filled
	// the disk. An empty file can be created even on a full disk.
	probe, err := os.CreateTemp(path, "*"+unfinished)
	if err == nil {
		err = errors.Join(probe.Close(), os.Remove(probe.Name()))
	}
	if err != nil {
		return nil, fmt.Errorf("snapshots cannot be written: %w", err)
	}
	// The previous process may have died before it synced the newest snapshot's name.
	return d, syncDir(path)
}

// tidy removes unfinished snapshots. It fails if a misnamed subdirectory holds a snapshot that is newer than
// newest.
func (d *Dir) tidy(newest name) error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		dirPath := d.pathOf(e.Name())
		if unfinishedName.MatchString(e.Name()) {
			d.log.Info("removing an unfinished snapshot", "path", dirPath)
			remove := os.Remove // a plain file is left over from Open's write test
			if e.IsDir() {
				remove = removeFiles
			}
			if err := remove(dirPath); err != nil {
				return err
			}
			continue
		}
		m, err := readMeta(dirPath)
		if err != nil {
			continue // not a snapshot, or an older one that nothing depends on
		}
		// Require the ID, term and index to agree, so that one corrupt field cannot make a snapshot look newer.
		// Compare the timestamps too, because a snapshot that ends at the same entry as the newest may have
		// another configuration.
		n, ok := parseName(m.ID)
		if ok && n.term == m.Term && n.index == m.Index && n.compare(newest) > 0 {
			return fmt.Errorf("snapshot %s is the newest, but its directory has another name: rename it to %s, or move it elsewhere if it is another member's",
				dirPath, d.pathOf(m.ID))
		}
	}
	return nil
}

func (d *Dir) pathOf(id string) string { return filepath.Join(d.path, id) }

// List returns only the newest snapshot, if there is one. It does not read the state.
func (d *Dir) List() ([]*raft.SnapshotMeta, error) {
	names, err := d.names()
	if err != nil || len(names) == 0 {
		return nil, err
	}
	dirPath := d.pathOf(names[0].String())
	m, err := checkedMeta(dirPath)
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", dirPath, err)
	}
	return []*raft.SnapshotMeta{&m.SnapshotMeta}, nil
}

// Open verifies a snapshot's checksum and opens its state. The state stays readable until it is closed, even if
// the snapshot is removed, unless EvictReaders is called.
func (d *Dir) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, state, err := d.open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("snapshot %s: %w", d.pathOf(id), err)
	}
	return &m.SnapshotMeta, state, nil
}

func (d *Dir) open(id string) (*meta, *State, error) {
	m, err := checkedMeta(d.pathOf(id))
	if err != nil {
		return nil, nil, err
	}
	state, err := d.OpenUnchecked(id)
	if err != nil {
		return nil, nil, err
	}
	sum := newChecksum()
	if _, err = io.Copy(sum, io.NewSectionReader(state, 0, m.Size)); err == nil && !bytes.Equal(sum.Sum(nil), m.CRC) {
		err = corruptionError("its state.bin does not match its checksum")
	}
	if err != nil {
		state.Close()
		return nil, nil, err
	}
	return m, state, nil
}

// OpenUnchecked opens a snapshot's state without verifying it, for a caller that has its own checksums.
func (d *Dir) OpenUnchecked(id string) (*State, error) {
	d.mu.Lock() // held while opening, so that remove sees every reader of the file
	defer d.mu.Unlock()
	file, err := os.Open(filepath.Join(d.pathOf(id), stateName))
	if err != nil {
		return nil, err
	}
	s := &State{Reader: file, ReaderAt: file, file: file, dir: d, id: id}
	d.readers[s] = struct{}{}
	return s, nil
}

// State is a snapshot's open state.bin. Reads are not buffered.
type State struct {
	io.Reader
	io.ReaderAt
	file    *os.File
	dir     *Dir
	id      string
	removed bool // set once the snapshot is removed; guarded by dir.mu
}

// Close closes the file. It may be called more than once.
func (s *State) Close() error {
	s.dir.mu.Lock()
	delete(s.dir.readers, s)
	s.dir.mu.Unlock()
	return s.file.Close()
}
