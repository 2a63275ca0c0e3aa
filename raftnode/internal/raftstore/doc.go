// Package raftstore guards what hashicorp/raft writes: its log, and its term and vote. It wraps the real
// stores (package wal, or raft-boltdb) with what they lack.
//
// Its rules:
//
//  1. What is read is what was written, or the member stops: every entry and every value has a checksum.
//  2. After a write or a sync that failed, or hangs, nothing is written any more, and the member stops.
//     A failed sync must not be tried again, because the kernel may report success without having
//     written anything.
//  3. An entry is stored only in the term that its proposer led.
//  4. An entry is on the disk once AwaitSynced says so, and may be in memory alone until then.
//
// Reading order: log.go (writes and deletions), read.go (reads and their checks), snapshot.go (a snapshot in the middle of the log),
// applied.go (a leader that contradicts what was applied), writebehind.go (raft does not wait for the disk), cache.go (the newest entries, in memory),
// stable.go (term and vote, and when a heartbeat may pass raft's main loop by).
//
// Tests: log_test.go, writebehind_test.go and stable_test.go, over memdisk.
package raftstore
