package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
)

// load adds a chain of a snapshot, with all its versions. Chains must be added in order, and finishLoad must follow.
func (room *keyRoom) load(c *keyindex.Chain) {
	room.tree.AddLast(c)
	room.table.Expect(c)
	if !c.Newest().Live() {
		room.tombstones.AddLast(c.Key())
	}
}

func (room *keyRoom) finishLoad() { room.table.Fill(room.tree) }

// loadHistory rebuilds the history from the loaded chains. Their replaced versions must be alive until it returns.
func (room *keyRoom) loadHistory(h *trivetpb.SnapshotHeader, order changeOrder, runs []clockRun) {
	room.history.fill(room.tree, order)
	room.history.runs, room.history.deletes, room.compactRevision = runs, compactDeletesOf(h), h.CompactRevision
}
