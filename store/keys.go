package store

import (
	"iter"

	"trivet/store/internal/btrees"
	"trivet/store/internal/keyindex"
)

// keyRoom holds the keys and their history. Every change of a key goes through keys_write.go.
type keyRoom struct {
	// tree and table hold the same chains. They change only when a chain is added or removed; other writes
	// replace a chain's head.
	tree  keyindex.Tree
	table keyindex.Table
	// tombstones holds the keys whose newest version is a tombstone, for counting by rank.
	tombstones btrees.KeySet

	// stepped holds the keys that the current transaction writes more than once.
	stepped steppedKeys

	history         history
	compactRevision uint64
	// sweptTo is the compact revision at the start of the current entry. Keys deleted up to it may be gone from
	// the tree.
	sweptTo uint64

	// frozenTree and frozenTombstones are the copies that all Views share until the next change (thaw). They
	// are zero until a View needs them.
	frozenTree       keyindex.Tree
	frozenTombstones *btrees.KeySet
	// pins tracks the history that open Views of this state still need.
	pins    *pins
	retired *retired
}

func newKeyRoom() keyRoom {
	return keyRoom{tree: keyindex.NewTree(), compactRevision: 1, pins: new(pins), retired: new(retired)}
}

// find returns the chain of a key, or nil. The key may be deleted.
func (room *keyRoom) find(key string) *keyindex.Chain { return room.table.Find(key) }

// ascend visits the chains from a key on, until visit returns false. Members differ in which deleted keys have one.
func (room *keyRoom) ascend(from string, visit func(*keyindex.Chain) bool) {
	room.tree.Ascend(from, visit)
}

// changeCount returns the history index of the next change.
func (room *keyRoom) changeCount() int { return room.history.changes.n }

// changesFrom yields the changes from a history index on.
func (room *keyRoom) changesFrom(first int) iter.Seq[change] {
	return func(yield func(change) bool) {
		for i := first; i < room.history.changes.n && yield(room.history.changes.at(i)); i++ {
		}
	}
}

func (room *keyRoom) beginEntry() { room.sweptTo = room.compactRevision }

// compactAll raises the compact revision to the current one after a jump.
func (room *keyRoom) compactAll(revision uint64) { room.compactRevision = revision }

func (room *keyRoom) obsoleteBytes() uint64 { return room.history.obsolete }

// addChain adds the chain of a key that has none.
func (room *keyRoom) addChain(c *keyindex.Chain) {
	room.tree.Add(c)
	room.table.Add(c)
	room.thaw()
}

// removeChain removes a chain. Nothing may be written to it afterwards.
func (room *keyRoom) removeChain(c *keyindex.Chain) {
	room.table.Remove(c) // first, because only the tree keeps the chain alive; see keyindex.Table
	room.tree.Remove(c)
	room.thaw()
}

// addTombstone records that c's newest version is a tombstone, and removeTombstone that it no longer is.
func (room *keyRoom) addTombstone(c *keyindex.Chain) {
	room.tombstones.Add(c.Key())
	room.thaw()
}

func (room *keyRoom) removeTombstone(c *keyindex.Chain) {
	room.tombstones.Remove(c.Key())
	room.thaw()
}

// thaw makes the next View take new copies of the trees.
func (room *keyRoom) thaw() { room.frozenTree, room.frozenTombstones = keyindex.Tree{}, nil }

func (room *keyRoom) isFrozen() bool { return room.frozenTombstones != nil }

func (room *keyRoom) freeze() {
	if !room.isFrozen() {
		room.frozenTree, room.frozenTombstones = room.tree.Copy(), room.tombstones.Copy()
	}
}

// addStats needs stats.Revision.
func (room *keyRoom) addStats(stats *Stats) {
	stats.CompactRevision, stats.HistoryRevisions = room.compactRevision, stats.Revision-room.compactRevision
	stats.HistoryBytes, stats.ObsoleteBytes = room.history.bytes, room.history.obsolete
}
