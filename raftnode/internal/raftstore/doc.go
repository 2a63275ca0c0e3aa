// Package raftstore wraps the log store and the stable store with safety checks.
//
//   - Every entry and value has a checksum. A mismatch stops the member.
//   - A write or sync that fails stops the member. So does a log write that hangs, if the cluster can write
//     without this member. A failed sync is never retried, because the kernel may then report success without
//     writing.
//   - An entry is stored only in the term that its proposer led.
//   - An entry is durable only once AwaitSynced returns (writebehind.go).
//   - Entries known to be committed are never truncated (applied.go).
//
// Start with log.go and stable.go.
package raftstore
