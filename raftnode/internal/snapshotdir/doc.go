// Package snapshotdir keeps a member's snapshots on disk. The files are those of raft.FileSnapshotStore, which the first release uses, and
// each of the two reads what the other wrote:
//
//	TERM-INDEX-TIME/state.bin   the state
//	TERM-INDEX-TIME/meta.json   where it ends, the members, and the state's size and checksum
//	TERM-INDEX-TIME.tmp/        a snapshot that is being written
//
// Its rules:
//
//  1. The names of the folders decide which snapshot is the newest, and which are removed. raft's store goes by meta.json, and
//     after damage to one may start from the wrong snapshot or remove them all.
//  2. Only the newest is listed, and damage to it is an error. The log before it may be gone, so an older one could lack acknowledged writes.
//  3. A meta.json is checked each time it is read.
//  4. A folder gets its name once all in it is synced.
//
// Reading order: name.go, meta.go, dir.go (finding and reading), sink.go (writing), statefile.go (how the bytes reach the disk), remove.go.
//
// Tests: dir_test.go flips each bit of a meta.json, and exchanges snapshots with raft's store. tools/scripts/compat does so with the first release.
package snapshotdir
