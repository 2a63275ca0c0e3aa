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
// # Where to read
//
//   - State and commands: store.go, apply.go, keys_write.go, then keys_put.go, keys_delete.go, keys_add.go, keys_touch.go, keys_patch.go,
//     keys_txn.go and apply_marker.go. Package keyindex stores the keys, and jsondoc parses documents.
//   - Queues: queues_queue.go, queues_ops.go and queues_wait.go.
//   - Indexes: indexes_index.go, indexes_build.go, indexes_read.go, indexes_stale.go and indexes_snapshot.go.
//   - Reads and history: keys_read.go, keys_view.go, keys_history.go, apply_budget.go, limits_quota.go and limits_prefixquota.go.
//   - Eviction: limits_evict.go, limits_evictorder.go and limits_evictable.go; limits_lastread.go and limits_readtracker.go for the reads that delay it.
//   - Leases, locks and expiry: leases_lease.go, leases_lock.go, apply_guard.go, apply_deadlines.go and leases_dated.go.
//   - Bounds on work: apply_work.go, apply_background.go and, for old log entries, apply_fixedsteps.go.
//   - Exactly-once writes: sessions/session.go, sessions/resultcache.go and sessions/identity.go.
//   - API tokens: apply_permissions.go.
//   - Pools: pools/pool.go, pools/instances.go, pools/keys.go and package partitions.
//   - Watches: keys_watch.go and package watch.
//   - Snapshots: snapshots_write.go, snapshots_read.go, snapshots_restorecommit.go, snapshots_leftovers.go, snapshots_lineage.go and apply_hash.go.
//   - Validation and upgrades: apply_check.go, apply_checkcommand.go, apply_level.go and package validate.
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
