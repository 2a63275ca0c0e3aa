package store

import (
	"iter"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/store/internal/btrees"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
)

// indexRoom holds the declared indexes, whose entries are derived from the documents.
type indexRoom struct {
	// all is sorted by name. frozen is its copy for Views, or nil until one needs it.
	all, frozen []*index
	// stale has the deleted documents that are still in the indexes.
	stale btrees.COW[string, staleDocument]
	// oldDocument is the writer's scratch space for parsing a replaced value.
	oldDocument jsondoc.Document

	indexScratch
}

// indexScratch is what the current entry has done to indexes. It is zero between entries.
type indexScratch struct {
	// changes lists the current command's changes, to check and undo them.
	changes []indexChange
	// erased lists the keys that the current command has deleted, and whose index entries are not removed yet.
	// Keys are added only while the state has an index.
	erased []*keyindex.Chain
	// removedStale has the stale documents that the current command has removed.
	removedStale []staleDocument
	// maybeDuplicate is set once the entry may have put equal values into a unique index. Until then, the
	// uniqueness check is skipped.
	maybeDuplicate bool
	// unaffected holds the indexes whose values a patch cannot change. It is empty except while the patch
	// writes its document.
	unaffected indexSet
}

func newIndexRoom() indexRoom { return indexRoom{stale: btrees.NewCOW[string, staleDocument]()} }

// count returns the number of indexes.
func (room *indexRoom) count() int { return len(room.all) }

// find returns the index with a name, or nil.
func (room *indexRoom) find(name string) *index {
	if i, exists := findIndex(room.all, name); exists {
		return room.all[i]
	}
	return nil
}

// covering yields the indexes that contain and constrain a key.
func (room *indexRoom) covering(key string) iter.Seq[*index] {
	return func(yield func(*index) bool) {
		for _, x := range room.all {
			if x.covers(key) && !yield(x) {
				return
			}
		}
	}
}

// changeCount returns the number of the current command's changes to indexes.
func (room *indexRoom) changeCount() int { return len(room.changes) }

// changedBytes returns the charge of the entries that the current command has added and removed under a prefix.
func (room *indexRoom) changedBytes(prefix string) (added, removed uint64) {
	for _, c := range room.changes {
		if key := c.chain.Key(); strings.HasPrefix(key, prefix) {
			added += c.index.entryBytes(key, c.new)
			removed += c.index.entryBytes(key, c.old)
		}
	}
	return added, removed
}

func (room *indexRoom) beginCommand() {
	room.changes, room.removedStale = room.changes[:0], room.removedStale[:0]
}

// forgetChanges releases the chains of a state that was replaced.
func (room *indexRoom) forgetChanges() { room.changes, room.removedStale = nil, nil }

func (room *indexRoom) endEntry() { room.indexScratch = indexScratch{} }

func (room *indexRoom) hash() (sum uint64) {
	for _, x := range room.all {
		sum += x.hash()
	}
	return sum
}

func (room *indexRoom) isFrozen() bool { return room.frozen != nil && room.stale.Frozen != nil }

// freeze makes the copies that the next Views share.
func (room *indexRoom) freeze() {
	btrees.Freeze(&room.stale)
	if room.frozen != nil {
		return
	}
	room.frozen = make([]*index, len(room.all))
	for i, x := range room.all {
		if x.frozen == nil {
			x.frozen = &index{indexDefinition: x.indexDefinition, indexStatus: x.indexStatus, entries: indextree.New()}
			// Nothing reads the entries during a build. Sharing them would make it copy its pages again for every View.
			if !x.building() {
				x.frozen.entries = x.entries.Copy()
			}
		}
		room.frozen[i] = x.frozen
	}
}

// share gives a new View the frozen copies.
func (room *indexRoom) share(v *View) { v.indexes, v.rest.stale = room.frozen, room.stale.Frozen }
