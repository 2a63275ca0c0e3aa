// Package store is Trivet's state machine: keys with revisions, transactions, counters, leases,
// locks, pools of instances, sessions that make a write happen exactly once, retained history,
// snapshots and the state hash.
//
// # Rules
//
//  1. Pure. The package imports no raft and no net, and reads no clock and no environment. Neither
//     chance nor the order of a map affects the state: what has a random seed (keyindex/table.go)
//     is never iterated. The state depends only on the entries applied, in order. Two stores that
//     applied the same entries have the same revision, answers and hash.
//
//  2. One writer. Apply, Advance and Restore are called by one goroutine at a time (the FSM of
//     raftnode). Everything else may be called by any number of goroutines at any time.
//
//  3. The writer waits for no reader and no watcher. Point reads take a short read lock. Ranges,
//     snapshots, read-only transactions and reads of old revisions use a View, a copy-on-write copy
//     of the tree that costs O(1). So they delay neither the writer nor point reads. A View shares
//     the chains of versions with the writer, and skips versions that are newer than its revision.
//
//  4. Bytes. What is stored was copied when its entry was decoded, and never changes. What is
//     returned shares that memory and must not be changed.
//
//  5. Time comes from the entries. Each entry has the replicated clock, which never goes back, and
//     there is no other clock here. Only commands change the state: what is past its deadline lives
//     until an Expire command ends it. So it ends at one place in the log, the same on every node.
//     NextDeadline tells the leader when to propose that command.
//
//  6. All or nothing. An operation on keys is executed and, if it fails, undone, with the leases
//     that its puts have made or left. Every other command finds out whether it fails before it
//     changes anything.
//
//  7. Everything has a limit. Beyond it, new requests are refused. What was promised to one caller
//     is not forgotten to make room for another.
//
// # Reading order
//
// The state and its keys:
//
//   - store.go: the state and its locks. item.go, keyindex/version.go: a version of a key.
//     keyindex/chain.go: the versions of a key, and why Views read them without a lock.
//     keyindex/record.go, keyindex/table.go, keyindex/warm.go, keyindex/tree.go: how keys are kept
//     and found.
//   - apply.go: one command after the other. results.go: the memory for their answers. put.go,
//     delete.go, add.go, txn.go, marker.go: one replicated command each.
//   - read.go, view.go: reads of the present and of old revisions. gets.go: many keys together.
//     budget.go: how much a command may look at and answer. count.go.
//   - history.go: what is retained, and compaction. changes.go: the list of changes. pins.go: what
//     open Views need.
//
// Time and identity:
//
//   - ids.go: how ids are drawn. lease.go, attach.go: leases, and which keys they have. lock.go,
//     guard.go, lockquota.go.
//   - session.go, answers.go: sessions, and the answers that they remember. identity.go: how a
//     repeated command is recognized.
//   - deadlines.go: what is due next. expire.go: ending it. cow.go: how Views share everything that
//     is not a key.
//   - leaseread.go, lockread.go (with AwaitLock), sessionread.go: for readers.
//
// API tokens: apitoken.go (what a token may do is decided when its command is applied, by the table of
// internal/access).
//
// Pools: partitions/assign.go (who gets which partition); pool.go (what a pool is, and what is due in
// it), poolinstances.go (joining and leaving), poolplan.go (asks who gets what), poolkeys.go (how others
// see it), poolcheck.go, poolsnapshot.go, poolread.go. The pool*.go files stay here, because each step of a
// pool also changes keys, leases and deadlines.
//
// Watching: watch.go (a watcher), watchhub.go (how changes reach watchers), watchindex.go and
// watchranges.go (which watchers a change concerns), watchframe.go and watchring.go (what watchers
// share), watchlarge.go (many changes to many watched ranges), watchread.go (how a slow watcher
// catches up).
//
// Files: hash.go (the state hash), snapshot.go, snapshotpieces.go and snapshotrest.go (the file format, and writing
// it), restore.go, keyorder.go, positions.go, restorerest.go and tail.go (reading and checking it),
// upload.go, restorecommit.go and backup.go (replacing the state through the log).
//
// Versions: level.go (what a version may do during an upgrade), recount.go (what a new level
// changes), check.go and checkcommand.go (what is refused before it is proposed), known.go (what
// makes a node stop), lineage.go (a state that goes on without its other members).
//
// # Tests
//
// TestStoreIsTheModel (model_test.go, model_rest_test.go, model_gen_test.go, model_run_test.go)
// runs random entries, Views, snapshots and restores against a naive model. A new command starts
// there: TestEveryCommand and TestSnapshotHoldsEveryField fail until a new command or field is
// known everywhere. After each step, requireSound (sound_test.go) computes everything again that is
// derived.
//
// The tests were tried on variants that were broken on purpose. These are noticed by:
//
//   - a hash from whose sum a delete is not subtracted: TestStoreIsTheModel, TestGoldenEntry, the
//     seeds of FuzzApply;
//   - a txn that is not undone: TestStoreIsTheModel, TestOpsThatFailWithoutEffect;
//   - a cut that ignores open Views: TestStoreIsTheModel, TestViewsOutliveCompaction, and
//     TestReadersWhileApplying under the race detector;
//   - Views without a copy of the tree: TestStoreIsTheModel, TestViewsOutliveCompaction;
//   - Views and snapshots that do not skip newer versions, heads that undo does not restore, a
//     table or a tree that keeps a chain after compaction has dropped it: TestStoreIsTheModel and
//     the tests of chain_test.go;
//   - a version published before its Prev is set, and Views that look into the table: only under
//     the race detector;
//   - a copy of the trees that is still used after a change: TestStoreIsTheModel.
//
// Five more are in tools/mutants and are run by tools/scripts/mutants: answers that a snapshot loses, tokens
// that a restore takes back, things that end before they are due, guards that are not checked, and
// a watcher that skips what was compacted.
//
// TestWatchersAreGivenTheLog and TestWatchersBesideAWriter (watchlog_test.go) compare what watchers
// return with everything that was ever changed.
package store
