// Package disk is an in-memory FUSE file system that simulates power loss, a full disk, latency and
// I/O errors.
//
// # Power loss
//
// A file keeps the pages and length of its last sync, and is empty if it was never synced. A
// directory keeps the entries of its last sync, plus those on the path to a file that was synced
// after it was named, as in ext4, XFS and btrfs (POSIX does not require this). Renames and removals
// need a directory sync. Modes and times always survive.
//
// Unsynced changes are lost. In a torn loss, each 4 KiB page, new length, truncation and directory
// instead survives at random, as a unit.
//
// As on Linux, a failed sync marks its pages clean, so the next one succeeds without writing them.
//
// # Limitations
//
// Concurrent syncs are unordered. There is no background writeback, and there are no links or
// attributes. Memory mappings see writes, and writes through them are not synced.
//
// Start with content.go, then disk.go, power.go and fuse_linux.go.
package disk
