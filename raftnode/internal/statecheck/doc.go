// Package statecheck stops a member whose state differs from the cluster's.
//
// The state is a function of the log, so members that have applied the same entries have the same state hash,
// unless a bit flipped during an apply, a snapshot was corrupt despite its checksum, or this program has a bug.
// The hash is updated incrementally, so a flip in an item at rest shows only when a snapshot of it is restored.
//
// Each member remembers its hashes at recent indexes (ring.go). Every [Interval], each follower sends the leader its
// latest index and hash, and gets the leader's hash at that index. An index that the leader has forgotten, or does
// not reach in time, is skipped. The request also tells the leader how far the follower is. After a mismatch, both
// ask all voters for their hashes at that index (verdict.go).
//
// # Invariants
//
//  1. If a quorum of voters has one hash, any member with another is wrong, even the leader.
//  2. Without such a quorum, a member that differs from the leader is wrong. That may be the wrong choice, but the
//     remaining members agree, and they stop serving if they are too few.
//  3. A member judges only itself, by responses that it requested, so a corrupt member cannot stop the others.
//  4. A member that is wrong fails and serves no reads, not even stale ones.
//
// A restart rebuilds the state from the latest snapshot and the log. If that snapshot is wrong too, the member stops
// again and must be replaced.
//
// Detection takes about a second, or a few more if voters do not respond, and the member serves reads until then.
// Preventing that would take a comparison for every read, and make all members as slow as the slowest.
package statecheck
