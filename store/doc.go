// Package store is Trivet's state machine: keys with revisions and history, transactions, leases, locks, pools,
// queues, indexes, sessions, watches, snapshots and the state hash.
//
// # Embedding
//
// A program that embeds a member gets its [Store] from raftnode.Node.Store, and reads it with [Store.Get],
// [Store.View] and [Store.Watch]. It must write through the node. The other functions and methods are exported
// for Trivet's own servers and tools.
//
// # Invariants
//
//   - The state depends only on the applied entries, never on the network, a local clock, the environment,
//     randomness or map order.
//   - Apply, ApplyFirst, Advance, Restore and Install must be called by one goroutine at a time. Other methods
//     are safe for concurrent use unless documented otherwise.
//   - Readers and watchers never block the writer for long. Point reads take a brief read lock, and everything
//     else uses a copy-on-write View.
//   - Stored bytes are immutable. Returned bytes share that memory and must not be modified.
//   - Time is the replicated clock in each entry. Its deadlines take effect only in an Expire command;
//     NextDeadline tells the leader when to propose one. expires_at and run_at follow the Unix time of any
//     entry instead (leases_dated.go), and a real-time TTL has a deadline of each kind (leases_realtime.go).
//   - Commands are atomic. A failed key operation is undone, and other commands validate before they change
//     anything.
//   - Every table is bounded. A full table rejects new requests. Only keys that are marked as evictable are evicted.
//
// # Rooms
//
// The name of a file begins with its room. Each room but the first has one struct in the state, which is declared in
// the file that bears only the room's name. Other rooms call its methods, and internal/arch lists the few functions
// that use its fields. These rooms are one package because they share one write, one undo and one quota. The files
// store.go, state.go and names.go belong to no room.
//
//   - apply: the order of a command's steps, validation, permissions, feature levels, the state hash, and the bounds
//     on work. Every room may use the fields of its applier, which describe the current entry and command.
//   - keys: operations, transactions, reads, Views, history and watches.
//   - leases: leases, the TTLs and dates of keys, and locks.
//   - queues: jobs, which are stored as keys.
//   - indexes: their entries, builds and queries.
//   - limits: quotas, eviction, and the estimate of memory.
//   - snapshots: the file, its verification, and restores. A room writes and checks its own records.
//
// Three more rooms need no undo, and are packages under internal: tokens, sessions and pools. None of them imports
// another. They keep their deadlines and their shares of common resources in package ledger.
//
// # A put
//
// applier.command takes a put through the rooms in this order:
//
//  1. apply asks tokens for the caller (findCaller), and sessions returns the cached result if this is a retry (Lookup).
//  2. leases expires the key if it is overdue (expireOverdueKeysOf).
//  3. apply checks the permission, the guards and the command itself (try).
//  4. keys checks the precondition (put). pools refuses a key that it maintains (Reserved), and leases grants the
//     lease of a TTL (leaseFor).
//  5. keys stores the new version (writeMarked), and tells leases (moveLease), limits (chargeQuotas and
//     trackEvictable), indexes (reindex) and queues (jobKeyChanged).
//  6. queues makes the writes that follow from it (settleJobs). indexes checks uniqueness (violatesIndex), and limits
//     checks the quotas and evicts (overQuotas).
//  7. If a step has failed, keys reverts the changes in every room (undo).
//  8. sessions caches the result (Keep), and apply makes the changes a revision (commitChanges).
//
// # Tests
//
// TestStoreMatchesTheModelUnderRandomOperations runs random entries, views, snapshots and restores against a naive model, and recomputes
// all derived data after each step. TestDataOperationsMatchTheModel does the same for counters, documents,
// queues and indexes. TestEveryReachableStateCanBeLoaded mixes all commands on the same keys, and reloads a
// snapshot after each entry. TestEveryCommandKindIsValidated and TestSnapshotHoldsEveryField fail until a new
// command or field is handled everywhere. TestWatchersMatchChangeLog compares watchers with a complete log.
// TestConcurrentReadersSeeConsistentStateWhileEntriesAreApplied checks lock-free reads under the race detector.
package store
