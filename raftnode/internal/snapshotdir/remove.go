package snapshotdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"trivet/raftnode/internal/disk"
)

// Retained is the number of snapshots kept. The member needs only the latest; the previous one may
// just have been listed, and helps with diagnosis.
const Retained = 2

// RemovePrevious removes all snapshots but the latest, to free disk space.
func (d *Dir) RemovePrevious() error { return d.removeOld(1) }

// removeOld removes all but the newest keep snapshots.
func (d *Dir) removeOld(keep int) error {
	d.removing.Lock()
	defer d.removing.Unlock()
	names, err := d.names()
	for _, n := range names[min(keep, len(names)):] {
		err = errors.Join(err, d.remove(n.String()))
	}
	return err
}

// remove removes a folder. Its space is given back a little at a time (disk.Shrink), unless somebody still reads it, as for a slow follower.
func (d *Dir) remove(id string) error {
	state, unopened := disk.OpenToRemove(filepath.Join(d.folder(id), stateName))
	err := removeFiles(d.folder(id))
	if unopened == nil && (err != nil || !d.shrink(id, state)) {
		state.Close()
	}
	return err
}

// removeFiles removes a snapshot's files, and then its directory unless an operator has left something else there.
func removeFiles(dir string) error {
	for _, name := range []string{metaName, stateName, ""} {
		// ErrExist also matches "directory not empty".
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// shrink begins to shrink the state of a removed snapshot, or returns false. Nobody can begin to read that any more.
func (d *Dir) shrink(id string, state *os.File) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || d.readers[id] > 0 {
		return false
	}
	d.shrinking.Go(func() { disk.Shrink(state, d.stop) })
	return true
}

// Close immediately frees the remaining space of removed snapshots. It is idempotent.
func (d *Dir) Close() {
	d.mu.Lock()
	if !d.closed {
		d.closed = true
		close(d.stop)
	}
	d.mu.Unlock()
	d.shrinking.Wait()
}
