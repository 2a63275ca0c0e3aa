// Package wal stores raft's log on disk. It wraps the library raft-wal, so that the log opens after any crash, and
// syncs cost less. The sync of a batch is in directio_linux.go (writeBlocks) where
// writes can go past the page cache, otherwise in files.go (preparedFile.Sync).
//
// Its rules:
//
//  1. Once StoreLogs has returned nil the entries are on the disk, and survive the loss of power.
//  2. A start finds every batch that was stored. A batch that a crash cut short is dropped. Damage is an error
//     that names the file.
//  3. The files have raft-wal's own format: raft-wal can read them without this package, but for the end of
//     a file that is used again.
//
// Reading order: log.go (opening, and the change from one segment file to the next), files.go (how a
// batch is written and synced), directio.go (writes past the page cache, if the system supports them), latewrites.go
// (writes that the kernel finishes after the process has died), marks.go, tail.go and begun.go (where the log ends after a crash), scan.go
// (reading all of it at a start), encode.go and reuse.go (buffers and files that are reused), trim.go (space
// released after a truncation).
//
// Tests: powerloss_test.go simulates a loss of power between any two writes; tail_test.go tears and damages
// batches; encode_test.go compares the files with those that raft-wal writes.
package wal
