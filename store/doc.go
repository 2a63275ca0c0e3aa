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
//     entry instead (dated.go), and a real-time TTL has a deadline of each kind (realtime.go).
//   - Commands are atomic. A failed key operation is undone, and other commands validate before they change
//     anything.
//   - Every table is bounded. A full table rejects new requests. Only keys that are marked as evictable are evicted.
//
// # Where to read
//
//   - State and commands: store.go, apply.go, write.go, then put.go, delete.go, add.go, touch.go, patch.go,
//     txn.go and marker.go. Package keyindex stores the keys, and jsondoc parses documents.
//   - Queues: queue.go, queueops.go and queuewait.go.
//   - Indexes: index.go, indexbuild.go, indexread.go, indexstale.go and indexsnapshot.go.
//   - Reads and history: read.go, view.go, history.go, budget.go, quota.go and prefixquota.go.
//   - Eviction: evict.go, evictorder.go and evictable.go; lastread.go and readtracker.go for the reads that delay it.
//   - Leases, locks and expiry: lease.go, lock.go, guard.go, deadlines.go and dated.go.
//   - Bounds on work: work.go, background.go and, for old log entries, fixedsteps.go.
//   - Exactly-once writes: session.go, resultcache.go and identity.go.
//   - API tokens: apitoken.go.
//   - Pools: pool.go, poolinstances.go, poolkeys.go and package partitions.
//   - Watches: watch.go and package watch.
//   - Snapshots: snapshot.go, restore.go, restorecommit.go, leftovers.go, lineage.go and hash.go.
//   - Validation and upgrades: check.go, checkcommand.go, level.go and package validate.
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
