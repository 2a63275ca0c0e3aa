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

// remove removes a snapshot's directory. Its space is freed gradually (disk.Shrinker), unless it is still being
// read, as for a slow follower.
func (d *Dir) remove(id string) error {
	state, unopened := disk.OpenToRemove(filepath.Join(d.pathOf(id), stateName))
	err := removeFiles(d.pathOf(id))
	unused := err == nil && !d.markReaders(id)
	switch {
	case unopened != nil:
	case unused:
		d.removed.Shrink(state)
	default:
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

// markReaders marks the readers of a removed snapshot for EvictReaders, and reports whether there are any. The
// files are already unlinked, so no new reader can appear.
func (d *Dir) markReaders(id string) (found bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for s := range d.readers {
		if s.id == id {
			s.removed, found = true, true
		}
	}
	return found
}

// EvictReaders frees the space of removed snapshots that are still open. Their reads fail from then on.
func (d *Dir) EvictReaders() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for s := range d.readers {
		if s.removed {
			d.log.Warn("interrupting the transfer of a superseded snapshot to free its disk space", "snapshot", s.id)
			s.file.Close()
			delete(d.readers, s)
		}
	}
}

// Freeing reports whether removed snapshots are still returning their space.
func (d *Dir) Freeing() bool { return d.removed.Busy() }

// Close immediately frees the remaining space of removed snapshots. It is idempotent.
func (d *Dir) Close() { d.removed.Close() }
