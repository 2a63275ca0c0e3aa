// Package snapshotdir stores snapshots in a layout compatible with raft.FileSnapshotStore:
//
//	TERM-INDEX-TIME/state.bin   the state
//	TERM-INDEX-TIME/meta.json   its index, term, configuration, size and checksum
//	TERM-INDEX-TIME.tmp/        a snapshot being written
//
// Invariants:
//
//   - Directory names decide which snapshot is the latest and which are removed, so a corrupt
//     meta.json cannot affect that.
//   - Only the latest snapshot is listed, and its corruption is an error. An older one could lack
//     acknowledged writes.
//   - meta.json is verified on every read.
//   - A directory gets its final name only after its contents are synced.
//
// dir.go reads snapshots, and sink.go writes them. store.go wraps a directory for raft, and tracks the snapshots
// that are being written, received or read.
package snapshotdir
