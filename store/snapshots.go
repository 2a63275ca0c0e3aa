package store

import (
	"sync/atomic"

	"trivet/store/internal/ledger"
)

// snapshotRoom holds the file that is being staged for a restore. The room's other code writes and reads the
// snapshots of all rooms; snapshots_write.go describes their format.
type snapshotRoom struct {
	// upload is nil unless a file is being staged.
	upload *upload
}

// localSnapshots is what one member knows about snapshots. It is not replicated, and outlasts a restore.
type localSnapshots struct {
	// verified has the pieces of the last snapshot that passed WriteVerified.
	verified atomic.Pointer[verifiedPieces]

	load LoadOptions
	// staged is the state's upload as of the end of the last entry. statsBefore holds the Stats from before the
	// current entry, and is updated only while there is an upload. Both belong to the writer.
	staged       *upload
	statsBefore  Stats
	spooledBytes atomic.Uint64
}

// uploadDeadline returns when the staged file is discarded, or never if there is none.
func (room *snapshotRoom) uploadDeadline() uint64 {
	if room.upload == nil {
		return ledger.Never
	}
	return room.upload.deadlineMS
}

func (room *snapshotRoom) discardUpload() { room.upload = nil }

func (room *snapshotRoom) hash() uint64 {
	if room.upload == nil {
		return 0
	}
	return room.upload.hash()
}

// share gives a new View a copy of the upload, whose spool the View must release.
func (room *snapshotRoom) share(v *View) {
	if room.upload != nil {
		v.rest.upload = new(*room.upload)
		v.rest.upload.holdSpool()
	}
}
