// Package wal stores the Raft log. It wraps raft-wal with cheaper syncs and stricter crash recovery.
//
//   - Once StoreLogs returns nil, the entries survive a power loss.
//   - Opening the log finds every stored batch and drops a torn one. Corruption is an error that names the file,
//     except that a corrupt last batch may be dropped as torn.
//   - Files keep raft-wal's format, apart from a mark in the reserved bytes of each commit frame, and stale data
//     at the end of a reused file.
//
// Start with log.go. files.go and directio.go write batches; tail.go, marks.go and begun.go find the end of the
// log after a crash; reuse.go, trim.go and space.go manage disk space. powerloss_test.go simulates a power loss
// between any two writes.
package wal
