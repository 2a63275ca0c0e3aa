package raftnode

import (
	"context"

	"trivet/raftnode/internal/capacity"
	"trivet/trivetpb"
)

// RestoreRoom is the memory and disk space that the members had before a restore. The zero value
// limits nothing.
type RestoreRoom struct{ room capacity.RestoreRoom }

// Check returns a QUOTA_EXCEEDED problem unless this member and a quorum can restore a file with the
// given size, whose data takes dataBytes of memory (store.SnapshotInfo.HeapBytes).
func (r RestoreRoom) Check(fileBytes, dataBytes uint64) *trivetpb.Problem {
	return r.room.Check(fileBytes, dataBytes)
}

// PrepareRestore returns the room for restoring the snapshot with the given header.
//
// If the snapshot is from another cluster, and this one is held below the level of the release that
// bootstrapped it, the hold is left over from the lost cluster and protects no upgrade. PrepareRestore
// then calls FinalizeUpgrade, and returns its errors.
func (n *Node) PrepareRestore(ctx context.Context, file *trivetpb.SnapshotHeader) (RestoreRoom, error) {
	known := n.store.KnownLevel()
	// A member that joined does not know which release bootstrapped the cluster, but an empty one has nothing to roll back.
	isNew := n.storage.firstLevel == known && (n.storage.joinedAt == 1 || n.store.Revision() == 1)
	if n.store.Level() < known && isNew && !n.store.IsOwnPast(file) && n.checkUpgraded(ctx) == nil {
		if err := n.FinalizeUpgrade(ctx); err != nil {
			return RestoreRoom{}, err
		}
		if _, err := n.AwaitRead(ctx, ReadOptions{}); err != nil {
			return RestoreRoom{}, err
		}
	}
	return RestoreRoom{n.capacity.RestoreRoom(ctx)}, nil
}
