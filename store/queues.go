package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
)

// queueRoom holds what is derived from the keys of queues (queues_queue.go), and the ages of their jobs.
type queueRoom struct {
	byName btrees.Map[string, *queue]
	// retaining names the queues with dead letters that have not been rewritten for the queue's current
	// retention.
	retaining btrees.KeySet
	// readyTimes affects only statistics, so it is not in the state hash.
	readyTimes readyTimes
	// jobKey is the writer's scratch space.
	jobKey []byte

	queueScratch
}

// queueScratch is what the current entry has done to queues. It is zero between entries.
type queueScratch struct {
	// enqueued counts the job IDs that the current command has generated.
	enqueued  uint64
	planned   plannedDeletions
	unsettled unsettledJobs
	// strayKeys lists the keys of a job that one command both wrote and had to delete. They are deleted after
	// the entry's last command, unless only a part of the entry is applied; see deleteStrayKeys.
	strayKeys []change
	// changed names the queues that the entry has changed.
	changed []string
}

// count returns the number of queues that have keys.
func (room *queueRoom) count() int { return btrees.Of(&room.byName).Len() }

// hasSteps reports whether background work must apply a changed retention.
func (room *queueRoom) hasSteps() bool { return room.retaining.Len() > 0 }

func (room *queueRoom) beginCommand() { room.enqueued = 0 }

// undo forgets the writes that the undone changes would have required.
func (room *queueRoom) undo() { room.unsettled.reset() }

// endEntry returns the names of the queues whose waiting workers must be woken.
func (room *queueRoom) endEntry() (changed []string) {
	changed, room.queueScratch = room.changed, queueScratch{}
	return changed
}

// share gives a new View the ages of the jobs. It reads the rest of the queues from their keys.
func (room *queueRoom) share(v *View) { v.rest.readyTimes = room.readyTimes }

func (room *queueRoom) loadHeader(h *trivetpb.SnapshotHeader) {
	room.readyTimes = readyTimes{h.ReadyRevisions, h.ReadyUnixMs}
}
